//! Bytes with a view ahead, by which each layer recognises its formats.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read, Seek, SeekFrom};

/// Size of the buffer, and so the longest view ahead.
pub(crate) const AHEAD: usize = 1 << 16;

/// A reader with a position of its own, so that several can read a file at the same time.
#[derive(Clone, Copy, Debug)]
pub(super) struct FileReader<'a> {
    file: &'a File,
    at: u64,
}

impl Read for FileReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        #[cfg(unix)]
        let read = std::os::unix::fs::FileExt::read_at(self.file, buffer, self.at)?;
        #[cfg(windows)]
        let read = std::os::windows::fs::FileExt::seek_read(self.file, buffer, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

impl Seek for FileReader<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let at = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::Current(by) => self.at.checked_add_signed(by),
            SeekFrom::End(by) => self.file.metadata()?.len().checked_add_signed(by),
        };
        self.at = at.ok_or(ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}

enum Source<'a> {
    File(FileReader<'a>),
    Reader(Box<dyn Read + 'a>),
}

/// Buffered bytes of a file or of another layer.
pub(crate) struct Stream<'a> {
    source: Source<'a>,
    buffer: Vec<u8>,
    /// The part of the buffer that is not consumed yet.
    start: usize,
    end: usize,
    /// Number of bytes consumed.
    position: u64,
    has_ended: bool,
}

impl<'a> Stream<'a> {
    pub fn new(reader: impl Read + 'a) -> Self {
        Self::from_source(Source::Reader(Box::new(reader)))
    }

    pub(super) fn from_file(file: &'a File) -> Self {
        Self::from_source(Source::File(FileReader { file, at: 0 }))
    }

    fn from_source(source: Source<'a>) -> Self {
        Self {
            source,
            buffer: vec![0; AHEAD],
            start: 0,
            end: 0,
            position: 0,
            has_ended: false,
        }
    }

    /// Returns a reader that can seek, if the bytes are those of a file.
    pub(super) fn file(&self) -> Option<FileReader<'a>> {
        match self.source {
            Source::File(reader) => Some(FileReader { at: 0, ..reader }),
            Source::Reader(_) => None,
        }
    }

    /// Returns the number of bytes consumed.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next bytes without consuming them: at least `length`, unless the stream ends.
    pub fn peek(&mut self, length: usize) -> io::Result<&[u8]> {
        while self.end - self.start < length.min(AHEAD) && !self.has_ended {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
            let free = &mut self.buffer[self.end..];
            let read = match &mut self.source {
                Source::File(reader) => reader.read(free),
                Source::Reader(reader) => reader.read(free),
            };
            match read {
                Ok(0) => self.has_ended = true,
                Ok(read) => self.end += read,
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(self.buffered())
    }

    /// Returns the bytes that the last [`Self::peek`] has shown, less those consumed since.
    pub fn buffered(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// Moves forward to a position. Only the bytes of a file can be passed without reading them.
    pub fn skip_to(&mut self, position: u64) -> io::Result<()> {
        while self.position < position {
            let left = usize::try_from(position - self.position).unwrap_or(usize::MAX);
            if let Source::File(reader) = &mut self.source
                && left > self.end - self.start
            {
                reader.at = position;
                self.position = position;
                self.start = self.end;
                break;
            }
            match self.peek(1)?.len() {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                length => self.consume(length.min(left)),
            }
        }
        Ok(())
    }
}

impl BufRead for Stream<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.peek(1)
    }

    fn consume(&mut self, length: usize) {
        self.start += length;
        self.position += length as u64;
    }
}

impl Read for Stream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.peek(1)?.read(buffer)?;
        self.consume(read);
        Ok(read)
    }
}
