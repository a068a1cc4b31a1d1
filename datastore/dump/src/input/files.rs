//! Where input comes from: files, folders and standard input.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use walkdir::WalkDir;

use super::packing::{Member, Origin, unpack};
use super::stream::Stream;

/// Number of files that stay open. All others are opened for each reading.
const OPEN: usize = 32;

/// Length and time of modification, which show that a file has changed between two readings.
#[derive(Debug, PartialEq, Eq)]
struct Stamp {
    length: u64,
    modified: Option<SystemTime>,
}

fn stamp(file: &Metadata) -> Stamp {
    Stamp {
        length: file.len(),
        modified: file.modified().ok(),
    }
}

#[derive(Debug)]
enum Content {
    /// All readings get the same content, even if another file takes the name.
    Open(File),
    Closed(Stamp),
    /// An entry of a folder that cannot be read, and why.
    Unreadable(Origin, String),
}

/// A file that can be read several times.
#[derive(Debug)]
pub(crate) struct InputFile {
    /// The name for messages.
    pub name: String,
    pub path: PathBuf,
    origin: Origin,
    content: Content,
}

/// Returns the name of a path for messages.
pub(crate) fn name_of(path: &Path) -> String {
    if path == Path::new("-") {
        "standard input".into()
    } else {
        path.display().to_string()
    }
}

/// Adds the file at a path to `files`, or all files in and below a folder, in the order of their
/// names. `-` is standard input.
///
/// # Errors
/// The path cannot be opened.
pub(crate) fn add(files: &mut Vec<InputFile>, path: &Path) -> io::Result<()> {
    if path != Path::new("-") && path.is_dir() {
        fs::read_dir(path)?;
        files.extend(in_folder(path));
        return Ok(());
    }
    let mut file = InputFile::open(path, u64::MAX)?;
    if files.len() >= OPEN
        && file.origin == Origin::Named
        && let Content::Open(open) = &file.content
    {
        file.content = Content::Closed(stamp(&open.metadata()?));
    }
    files.push(file);
    Ok(())
}

/// Returns the files in and below a folder.
pub(crate) fn in_folder(folder: &Path) -> impl Iterator<Item = InputFile> {
    let entries = WalkDir::new(folder).follow_links(true).sort_by_file_name();
    entries.into_iter().filter_map(move |entry| {
        let (path, content) = match entry.and_then(|e| Ok((e.metadata()?, e.into_path()))) {
            Ok((found, _)) if found.is_dir() => return None,
            Ok((found, path)) if found.is_file() => (path, Content::Closed(stamp(&found))),
            // Opening a pipe would wait for a writer.
            Ok((_, path)) => (
                path,
                Content::Unreadable(Origin::Found, "is not a regular file".into()),
            ),
            // The files behind a link to a folder above it are listed already.
            Err(e) if e.loop_ancestor().is_some() => return None,
            Err(e) => {
                let path = e.path().unwrap_or(folder).to_owned();
                let is_file = fs::metadata(&path).map_or(path.is_symlink(), |m| !m.is_dir());
                let origin = if is_file {
                    Origin::Found
                } else {
                    Origin::Container
                };
                let why = e
                    .io_error()
                    .map_or_else(|| e.to_string(), ToString::to_string);
                (path, Content::Unreadable(origin, why))
            }
        };
        Some(InputFile {
            name: name_of(&path),
            path,
            origin: Origin::Found,
            content,
        })
    })
}

impl InputFile {
    /// Opens a file; `-` is standard input. Of that and of pipes, `max_bytes` bytes go to a temporary file.
    pub fn open(path: &Path, max_bytes: u64) -> io::Result<Self> {
        let copied = |stream: &mut dyn Read| {
            let mut file = tempfile::tempfile()?;
            io::copy(&mut stream.take(max_bytes), &mut file)?;
            io::Result::Ok((Origin::Piped, file))
        };
        let (origin, file) = if path == Path::new("-") {
            copied(&mut io::stdin().lock())?
        } else {
            let mut file = File::open(path)?;
            if file.metadata()?.is_file() {
                (Origin::Named, file)
            } else {
                copied(&mut file)?
            }
        };
        Ok(Self {
            name: name_of(path),
            path: path.into(),
            origin,
            content: Content::Open(file),
        })
    }

    /// Passes the text of the file to `each`, or that of each member if it is an archive.
    pub fn members(&self, each: &mut dyn FnMut(Member<'_>) -> ControlFlow<()>) {
        let mut read = |file: &File| {
            let length = file.metadata()?.len();
            unpack(
                &self.name,
                self.origin,
                Stream::from_file(file),
                length,
                each,
            );
            Ok(())
        };
        let (origin, done) = match &self.content {
            Content::Open(file) => (self.origin, read(file)),
            Content::Closed(before) => (self.origin, self.reopen(before).and_then(|f| read(&f))),
            Content::Unreadable(origin, why) => (*origin, Err(io::Error::other(why.clone()))),
        };
        if let Err(error) = done {
            let _ = each(Member {
                index: 0,
                name: &self.name,
                origin,
                text: Err(error),
            });
        }
    }

    fn reopen(&self, before: &Stamp) -> io::Result<File> {
        let file = File::open(&self.path)?;
        if stamp(&file.metadata()?) != *before {
            let why = "the file has changed while it was in use";
            return Err(io::Error::new(ErrorKind::InvalidData, why));
        }
        Ok(file)
    }
}
