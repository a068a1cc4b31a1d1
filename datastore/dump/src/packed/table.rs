//! The packed rows of one kind, compressed in runs.
//!
//! The cache already has most texts of a block, and neighbouring rows differ in little more than
//! their random ids. Without compression, the rows would take as much memory as the cache.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};

use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use ipam::store::{Kind, Row};
use prost::Message;

use crate::objects::hash;

/// Number of bytes from which a run is compressed. To find one row, its whole run is read.
const RUN: usize = 16 << 10;

/// Takes one row from the start of some bytes.
type Unpack<K> = fn(&mut &[u8]) -> Option<Row<K>>;

/// The packed rows of one kind, without their [`Extra`](ipam::store::Extra).
#[derive(Clone, Debug)]
pub struct PackedTable<K: Kind> {
    compressed: Vec<Box<[u8]>>,
    /// The run that follows the compressed ones.
    last: Vec<u8>,
    /// The keys themselves would take more memory than the rows.
    places: BTreeSet<Place>,
    removed: BTreeSet<K::Key>,
    unpack: Unpack<K>,
}

/// A run that has a row whose key has this hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    hash: u32,
    run: u32,
}

impl Place {
    fn new<K: Kind>(key: &K::Key, run: u32) -> Self {
        let hash = hash(key) as u32;
        Self { hash, run }
    }
}

impl<K: Kind> PackedTable<K> {
    pub(super) fn new(unpack: Unpack<K>) -> Self {
        Self {
            compressed: Vec::new(),
            last: Vec::new(),
            places: BTreeSet::new(),
            removed: BTreeSet::new(),
            unpack,
        }
    }

    /// Adds a row with a key that the table has never had.
    pub(super) fn add(&mut self, key: &K::Key, row: &impl Message) {
        let run = self.compressed.len() as u32;
        self.places.insert(Place::new::<K>(key, run));
        let written = row.encode_length_delimited(&mut self.last);
        written.expect("a vector has room");
        if self.last.len() >= RUN {
            self.compressed.push(compress(&self.last));
            self.last.clear();
        }
    }

    pub(super) fn remove(&mut self, key: &K::Key) {
        self.removed.insert(key.clone());
    }

    pub fn get(&self, key: &K::Key) -> Option<Row<K>> {
        let all = Place::new::<K>(key, 0)..=Place::new::<K>(key, u32::MAX);
        let runs = self.places.range(all).map(|place| place.run as usize);
        runs.flat_map(|run| self.rows_of(run))
            .find(|row| row.key == *key)
    }

    /// Returns all rows, in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = Row<K>> {
        (0..=self.compressed.len()).flat_map(|run| self.rows_of(run))
    }

    fn rows_of(&self, run: usize) -> Vec<Row<K>> {
        let bytes = match self.compressed.get(run) {
            Some(compressed) => &decompress(compressed),
            None => &self.last,
        };
        let mut rest = bytes.as_slice();
        let mut rows = Vec::new();
        while !rest.is_empty() {
            rows.push((self.unpack)(&mut rest).expect("the bytes were packed from a row"));
        }
        rows.retain(|row| !self.removed.contains(&row.key));
        rows
    }
}

fn compress(bytes: &[u8]) -> Box<[u8]> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    let compressed = encoder.write_all(bytes).and_then(|()| encoder.finish());
    compressed.expect("writes to memory succeed").into()
}

fn decompress(compressed: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(2 * RUN);
    let read = DeflateDecoder::new(compressed).read_to_end(&mut bytes);
    read.expect("the bytes were compressed here");
    bytes
}
