//! The functions that loaded objects in earlier versions of the library. The program uses
//! `Loaded::read`.

use ipam_dump::CompleteKind;
use ipam_inspect::{ClusterRead, Kinds};

use crate::Error;
use crate::args::InputArgs;
use crate::snapshot::{About, ClusterClient, Leaks, Loaded, Order, Read, Source, list_objects};

/// Loads files, or does the same as [`read`] for a cluster.
///
/// # Errors
/// The cluster cannot be reached, or the files cannot be used or contain no IPAM objects.
pub fn loaded(source: &InputArgs, complete: &[CompleteKind]) -> Result<Loaded, Error> {
    if !source.from.is_empty() {
        return Loaded::read(Source::input(source, complete), Read::ALL_UNCONFIRMED);
    }
    match ClusterClient::connect(&source.cluster) {
        Err(Error::NoKubeconfig) => Err(Error::NoInput),
        cluster => read(cluster?),
    }
}

/// Loads files, or does the same as [`read_kinds`] for a cluster.
///
/// # Errors
/// Those of [`loaded`].
pub fn loaded_kinds(
    source: &InputArgs,
    complete: &[CompleteKind],
    kinds: Kinds,
) -> Result<Loaded, Error> {
    Loaded::read(Source::input(source, complete), confirmed(kinds))
}

/// Reads all objects of a cluster into the store of the dump: blocks before their owners, and
/// without a second read.
///
/// # Errors
/// The objects cannot be read.
pub fn read(cluster: ClusterClient) -> Result<Loaded, Error> {
    let lists = ClusterRead::of(Kinds::ALL).blocks_first().unpacked();
    let mut loaded = list_objects(&cluster, lists)?;
    loaded.cluster = Some(cluster);
    Ok(loaded)
}

/// Reads these kinds of a cluster. With pods, every leak is confirmed by a second read.
///
/// # Errors
/// Those of [`read`].
pub fn read_kinds(cluster: ClusterClient, kinds: Kinds) -> Result<Loaded, Error> {
    Loaded::read(Source::connected(cluster), confirmed(kinds))
}

fn confirmed(kinds: Kinds) -> Read<'static> {
    Read {
        kinds,
        about: About::Everything,
        order: Order::Any,
        leaks: Leaks::Confirmed,
    }
}
