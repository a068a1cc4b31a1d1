//! The packing of a file: gzip, tar and zip, also inside each other. They are recognised by their
//! content, and nothing is written to disk.

use std::cell::Cell;
use std::io::{self, BufRead as _, BufReader, Cursor, ErrorKind, Read, Seek};
use std::ops::ControlFlow::{self, Break, Continue};

use flate2::bufread::GzDecoder;
use tar::EntryType;
use zip::ZipArchive;

use super::encoding::decoded;
use super::limits::{ALWAYS_ALLOWED, EXPANSION, PACKINGS};
use super::stream::Stream;

/// Length of the headers of one entry of a tar archive, which the library keeps in memory.
const TAR_HEADERS: u64 = 1 << 20;

/// The first bytes of the packings that are not supported.
const UNSUPPORTED: [(&[u8], &str); 6] = [
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ\0", "xz"),
    (b"BZh", "bzip2"),
    (b"\x04\x22\x4d\x18", "lz4"),
    (b"7z\xbc\xaf", "7z"),
    (b"Rar!", "rar"),
];

/// How a text came to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The user has named its file.
    Named,
    /// The user has piped it, so its name says nothing.
    Piped,
    /// It is in a folder or an archive.
    Found,
    /// It is a folder or an archive inside another, and some of its files cannot be read.
    Container,
}

impl Origin {
    /// Returns whether the user has chosen this very text.
    pub fn is_chosen(self) -> bool {
        matches!(self, Self::Named | Self::Piped)
    }
}

/// A text in a file.
pub(crate) struct Member<'a> {
    /// Number of the members of the file before this one.
    pub index: usize,
    /// The name of the file, followed by the path in the archive.
    pub name: &'a str,
    pub origin: Origin,
    /// The text as UTF-8.
    pub text: io::Result<Stream<'a>>,
}

/// Passes each text in the bytes of a file to `each`. If an archive is damaged, a last member with
/// the name of the archive has the error.
pub(crate) fn unpack(
    name: &str,
    origin: Origin,
    bytes: Stream<'_>,
    length: u64,
    each: &mut dyn FnMut(Member<'_>) -> ControlFlow<()>,
) {
    let allowance = Cell::new(length.saturating_mul(EXPANSION).max(ALWAYS_ALLOWED));
    let mut unpacker = Unpacker {
        each,
        members: 0,
        allowance: &allowance,
    };
    let _ = unpacker.unpack(name, origin, bytes, 0);
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.into())
}

fn too_large() -> io::Error {
    io::Error::new(
        ErrorKind::FileTooLarge,
        format!(
            "the file expands to more than {EXPANSION} times its size, which is the limit: unpack it first"
        ),
    )
}

/// Names the packing in an error of its library, unless the error is one of ours.
fn damaged(packing: &str, error: impl Into<io::Error>) -> io::Error {
    const DAMAGED: &str = "is damaged or truncated";
    let error = error.into();
    if error.kind() == ErrorKind::FileTooLarge || error.to_string().contains(DAMAGED) {
        error
    } else {
        invalid(format!("the {packing} {DAMAGED}: {error}"))
    }
}

/// A reader that fails once an allowance of bytes is used up.
struct Limited<'a, R> {
    reader: R,
    allowance: &'a Cell<u64>,
}

impl<'a, R> Limited<'a, R> {
    fn new(reader: R, allowance: &'a Cell<u64>) -> Self {
        Self { reader, allowance }
    }
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.allowance.get() == 0 {
            return Err(too_large());
        }
        let read = self.reader.read(buffer)?;
        self.allowance
            .set(self.allowance.get().saturating_sub(read as u64));
        Ok(read)
    }
}

/// Decompresses gzip. Unlike `MultiGzDecoder`, it accepts the zeros with which BSD tar pads.
struct Gunzip<'a>(Option<GzDecoder<Stream<'a>>>);

impl Read for Gunzip<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            // The decoder reports an error only once, and would then seem to have ended.
            let mut decoder = self
                .0
                .take()
                .ok_or(ErrorKind::UnexpectedEof)
                .map_err(|e| damaged("gzip file", e))?;
            let read = decoder.read(buffer).map_err(|e| damaged("gzip file", e))?;
            if read > 0 || buffer.is_empty() || !skip_zeros(decoder.get_mut())? {
                self.0 = Some(decoder);
                return Ok(read);
            }
            self.0 = Some(GzDecoder::new(decoder.into_inner()));
        }
    }
}

/// Consumes zeros, and returns whether anything follows them.
fn skip_zeros(bytes: &mut Stream<'_>) -> io::Result<bool> {
    loop {
        let next = bytes.peek(1)?;
        match next.iter().take_while(|byte| **byte == 0).count() {
            0 => return Ok(!next.is_empty()),
            zeros => bytes.consume(zeros),
        }
    }
}

enum Packing {
    None,
    Gzip,
    Tar,
    Zip,
}

impl Packing {
    fn detect(bytes: &mut Stream<'_>, depth: usize) -> io::Result<Self> {
        let start = bytes.peek(512)?;
        let packing = match start {
            [0x1f, 0x8b, ..] => Self::Gzip,
            [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => Self::Zip,
            _ if matches!(start.get(257..263), Some(b"ustar\0" | b"ustar "))
                && start[..257].contains(&0) =>
            {
                Self::Tar
            }
            _ => {
                return match UNSUPPORTED
                    .iter()
                    .find(|(magic, _)| start.starts_with(magic))
                {
                    Some((_, name)) => Err(invalid(format!(
                        "the file is compressed with {name}, but only gzip and zip are read: unpack it first"
                    ))),
                    None => Ok(Self::None),
                };
            }
        };
        if depth >= PACKINGS {
            return Err(invalid(format!(
                "more than {PACKINGS} packings are inside each other, which is the limit: unpack the file first"
            )));
        }
        Ok(packing)
    }
}

struct Unpacker<'a> {
    each: &'a mut dyn FnMut(Member<'_>) -> ControlFlow<()>,
    members: usize,
    /// Number of bytes that all decompression of the file may still yield.
    allowance: &'a Cell<u64>,
}

impl Unpacker<'_> {
    fn emit(
        &mut self,
        name: &str,
        origin: Origin,
        text: io::Result<Stream<'_>>,
    ) -> ControlFlow<()> {
        self.members += 1;
        (self.each)(Member {
            index: self.members - 1,
            name,
            origin,
            text,
        })
    }

    /// Unpacks bytes that are inside `depth` packings.
    fn unpack(
        &mut self,
        name: &str,
        origin: Origin,
        mut bytes: Stream<'_>,
        depth: usize,
    ) -> ControlFlow<()> {
        let done = match Packing::detect(&mut bytes, depth) {
            Err(e) => return self.emit(name, origin, Err(e)),
            Ok(Packing::None) => return self.emit(name, origin, decoded(bytes)),
            Ok(Packing::Gzip) => {
                let inner = Limited::new(Gunzip(Some(GzDecoder::new(bytes))), self.allowance);
                return self.unpack(name, origin, Stream::new(inner), depth + 1);
            }
            Ok(Packing::Tar) => self
                .unpack_tar(name, bytes, depth + 1)
                .map_err(|e| damaged("tar archive", e)),
            Ok(Packing::Zip) => match bytes.file() {
                Some(file) => self.unpack_zip(name, BufReader::new(file), depth + 1),
                None => in_memory(bytes).and_then(|zip| self.unpack_zip(name, zip, depth + 1)),
            }
            .map_err(|e| damaged("zip archive", e)),
        };
        let origin = if origin.is_chosen() {
            origin
        } else {
            Origin::Container
        };
        done.unwrap_or_else(|e| self.emit(name, origin, Err(e)))
    }

    fn unpack_tar(
        &mut self,
        name: &str,
        mut bytes: Stream<'_>,
        depth: usize,
    ) -> io::Result<ControlFlow<()>> {
        let headers = Cell::new(TAR_HEADERS);
        let mut archive = tar::Archive::new(Limited::new(&mut bytes, &headers));
        for entry in archive.entries()? {
            let mut entry = entry.map_err(|e| match headers.get() {
                0 => invalid("the headers of an entry are too long"),
                _ => e,
            })?;
            headers.set(u64::MAX);
            let name = inner_name(name, &entry.path_bytes());
            let flow = match entry.header().entry_type() {
                // The content of a hard link is that of an earlier entry.
                EntryType::Directory | EntryType::Link | EntryType::XGlobalHeader => Continue(()),
                EntryType::Regular | EntryType::Continuous => {
                    self.unpack(&name, Origin::Found, Stream::new(&mut entry), depth)
                }
                _ => self.emit(&name, Origin::Found, Err(invalid("is not a regular file"))),
            };
            if flow.is_break() {
                return Ok(Break(()));
            }
            // The holes of a sparse file have no limit.
            let holes = Cell::new(u64::MAX);
            let is_sparse = entry.header().entry_type().is_gnu_sparse();
            let allowance = if is_sparse { self.allowance } else { &holes };
            io::copy(&mut Limited::new(&mut entry, allowance), &mut io::sink())?;
            self.check_allowance()?;
            headers.set(TAR_HEADERS);
        }
        // The library stops at the first of two blocks of zeros, and as well at the end of the bytes.
        if bytes.peek(1)?.is_empty() {
            return Err(invalid("its end is missing"));
        }
        if skip_zeros(&mut bytes)? {
            Err(invalid("more data follows its end"))
        } else {
            Ok(Continue(()))
        }
    }

    fn unpack_zip(
        &mut self,
        name: &str,
        bytes: impl Read + Seek,
        depth: usize,
    ) -> io::Result<ControlFlow<()>> {
        let mut archive = ZipArchive::new(bytes)?;
        // The library searches for an index from the end, and may find that of an inner archive.
        if archive.offset() > 0 {
            return Err(invalid("its index covers only a part of it"));
        }
        if archive.has_duplicate_names() {
            return Err(invalid("several files have the same name"));
        }
        for index in 0..archive.len() {
            let path = archive
                .name_for_index(index)
                .transpose()?
                .unwrap_or_default();
            if path.ends_with(['/', '\\']) {
                continue;
            }
            let name = inner_name(name, path.as_bytes());
            let flow = match archive.by_index(index) {
                Ok(file) => {
                    let inner = Stream::new(Limited::new(file, self.allowance));
                    self.unpack(&name, Origin::Found, inner, depth)
                }
                Err(e) => self.emit(&name, Origin::Found, Err(e.into())),
            };
            if flow.is_break() {
                return Ok(Break(()));
            }
            self.check_allowance()?;
        }
        Ok(Continue(()))
    }

    fn check_allowance(&self) -> io::Result<()> {
        match self.allowance.get() {
            0 => Err(too_large()),
            _ => Ok(()),
        }
    }
}

/// Reads a zip archive that is not a file of its own. Its index is at its end.
fn in_memory(bytes: Stream<'_>) -> io::Result<Cursor<Vec<u8>>> {
    let mut all = Vec::new();
    if bytes.take(ALWAYS_ALLOWED + 1).read_to_end(&mut all)? as u64 > ALWAYS_ALLOWED {
        let why = format!(
            "a zip archive inside another packing has a limit of {} MiB: unpack the outer one first",
            ALWAYS_ALLOWED >> 20
        );
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    Ok(Cursor::new(all))
}

fn inner_name(archive: &str, path: &[u8]) -> String {
    let path = String::from_utf8_lossy(path).replace('\\', "/");
    format!("{archive}/{}", path.trim_start_matches("./"))
}
