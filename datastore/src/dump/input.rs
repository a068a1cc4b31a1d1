//! The input files.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use super::error::DumpError;
use super::piece::{Head, TextFormat};
use super::split::heads;

/// An input file. Standard input and pipes are copied to a temporary file so that they can be read
/// again.
#[derive(Debug)]
pub struct Input {
    pub(super) name: String,
    pub(super) path: PathBuf,
    file: File,
    /// Kind and `apiVersion` of every document, read on first use.
    pub(super) heads: OnceLock<Result<Vec<Head>, DumpError>>,
}

impl Input {
    /// Opens an input; `-` is standard input.
    ///
    /// # Errors
    /// The input cannot be read.
    pub fn open(path: &Path) -> Result<Self, DumpError> {
        let (name, file) = if path == Path::new("-") {
            ("standard input".into(), copied(io::stdin().lock()))
        } else {
            let opened = File::open(path).and_then(|file| {
                if file.metadata()?.is_file() {
                    Ok(file)
                } else {
                    copied(file)
                }
            });
            (path.display().to_string(), opened)
        };
        Ok(Self {
            file: file.map_err(|e| DumpError::new(&name, e.to_string()))?,
            name,
            path: path.into(),
            heads: OnceLock::new(),
        })
    }

    /// Returns a reader from the start of the input.
    pub(super) fn reader(&self) -> BufReader<InputReader<'_>> {
        let reader = InputReader {
            file: &self.file,
            at: 0,
        };
        BufReader::with_capacity(1 << 16, reader)
    }

    /// Returns the kind and `apiVersion` that an object inherits from its document. A list may
    /// state them after its items, so the first call reads the whole input.
    pub(super) fn head(&self, form: TextFormat, document: usize) -> Result<Head, DumpError> {
        if form == TextFormat::Document {
            return Ok(Head::default());
        }
        // Several threads may ask at the same time. All but one of them wait.
        let heads = self.heads.get_or_init(|| heads(&self.name, self.reader()));
        match heads {
            Ok(heads) => Ok(heads.get(document).cloned().unwrap_or_default()),
            Err(e) => Err(e.clone()),
        }
    }
}

/// Copies a stream to a temporary file.
fn copied(mut stream: impl Read) -> io::Result<File> {
    let mut file = tempfile::tempfile()?;
    io::copy(&mut stream, &mut file)?;
    Ok(file)
}

/// A reader with a position of its own, so that several can read a file at the same time. The file
/// stays open: all of them read the same content, even if another file takes its name.
#[derive(Debug)]
pub(super) struct InputReader<'a> {
    file: &'a File,
    at: u64,
}

impl Read for InputReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        #[cfg(unix)]
        let read = std::os::unix::fs::FileExt::read_at(self.file, buffer, self.at)?;
        #[cfg(windows)]
        let read = std::os::windows::fs::FileExt::seek_read(self.file, buffer, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

impl Seek for InputReader<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.at = match to {
            SeekFrom::Start(at) => at,
            SeekFrom::Current(by) => self.at.saturating_add_signed(by),
            SeekFrom::End(_) => return Err(io::ErrorKind::Unsupported.into()),
        };
        Ok(self.at)
    }
}
