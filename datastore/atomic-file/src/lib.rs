//! Writing of files, so that a failure loses nothing.
//!
//! `ipam-dump` writes dumps and reports with it, and `ipam-client` refreshed tokens. Neither of them
//! depends on the other. This crate has no stable interface.

use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, ErrorKind, Seek as _, Write};
use std::path::{Path, PathBuf};

use tempfile::{Builder, NamedTempFile};

/// Maximum length of a chain of symbolic links, as in Linux.
const MAX_LINKS: usize = 40;

/// Writes a file with the content that `write` produces. `failed` converts errors of the file.
///
/// The content goes to a temporary file in the same folder, which is then renamed: readers see the
/// old content or all of the new one. An existing file keeps its permissions, and a symbolic link
/// stays a link. Pipes, devices and open descriptors such as `/dev/stdout` are written directly.
/// A file that can be written but not replaced, such as a mount point, is overwritten once the
/// content is complete.
///
/// # Errors
/// The file cannot be written, or `write` fails.
pub fn write<T, E>(
    path: &Path,
    failed: impl Fn(io::Error) -> E,
    write: impl FnOnce(&mut (dyn Write + Send)) -> Result<T, E>,
) -> Result<T, E> {
    let target = Target::open(path).map_err(&failed)?;
    let mut out = BufWriter::new(target.file());
    let result = write(&mut out)?;
    out.flush().map_err(&failed)?;
    drop(out);
    target.finish().map_err(&failed)?;
    Ok(result)
}

/// Returns whether two paths name the same existing file.
pub fn is_same_file(a: &Path, b: &Path) -> bool {
    os::is_same(a, b)
}

/// Where the content goes first.
enum Target {
    /// To the target itself, which has no content to lose.
    Stream(File),
    /// To a file that is renamed to this path.
    Renamed(NamedTempFile, PathBuf),
    /// To a file that is copied to this path, whose folder cannot be written.
    Copied(File, PathBuf),
}

impl Target {
    fn open(path: &Path) -> io::Result<Self> {
        if let Some(stream) = os::standard_stream(path) {
            return Ok(Self::Stream(stream));
        }
        let old = match fs::metadata(path) {
            Err(e) if e.kind() == ErrorKind::NotFound => None,
            found => Some(found?),
        };
        let regular = old.as_ref().is_none_or(Metadata::is_file);
        let replaceable = if regular { follow_links(path) } else { None };
        let Some(path) = replaceable else {
            return File::options().append(true).open(path).map(Self::Stream);
        };
        if old.is_some() {
            // A rename would ignore that the file is protected against writing.
            File::options().write(true).open(&path)?;
        }
        let mut options = File::options();
        options.read(true).write(true).create_new(true);
        if old.is_some() {
            os::make_private(&mut options);
        }
        let mut names = Builder::new();
        names.prefix(".ipam-").suffix(".tmp");
        match (names.make_in(folder(&path), |name| options.open(name)), old) {
            (Ok(file), None) => Ok(Self::Renamed(file, path)),
            (Ok(file), Some(old)) => {
                os::inherit_permissions(file.as_file(), &old);
                Ok(Self::Renamed(file, path))
            }
            (Err(e), Some(_)) if cannot_replace(&e) => {
                Ok(Self::Copied(tempfile::tempfile()?, path))
            }
            (Err(e), _) => Err(e),
        }
    }

    fn file(&self) -> &File {
        match self {
            Self::Stream(file) | Self::Copied(file, _) => file,
            Self::Renamed(file, _) => file.as_file(),
        }
    }

    fn finish(self) -> io::Result<()> {
        match self {
            Self::Stream(_) => Ok(()),
            Self::Copied(file, path) => copy(&file, &path),
            Self::Renamed(file, path) => {
                // Otherwise a crash of the machine may leave an empty file under the new name.
                file.as_file().sync_all()?;
                match file.persist(&path) {
                    Ok(_) => Ok(()),
                    Err(e) if cannot_replace(&e.error) => copy(e.file.as_file(), &path),
                    Err(e) => Err(e.error),
                }
            }
        }
    }
}

/// Returns whether an error concerns the entry in the folder, so that the file may be writable.
fn cannot_replace(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::ResourceBusy
    )
}

fn copy(mut from: &File, to: &Path) -> io::Result<()> {
    from.rewind()?;
    io::copy(&mut from, &mut File::create(to)?).map(drop)
}

fn folder(path: &Path) -> &Path {
    let parent = path.parent().filter(|p| !p.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

/// Follows symbolic links, also to a file that does not exist yet. Returns `None` if they lead to
/// an open descriptor: its owner would not see a file that replaces the open one.
fn follow_links(path: &Path) -> Option<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        let real = folder(&path).canonicalize().unwrap_or_default();
        if real.starts_with("/proc") || real == Path::new("/dev/fd") {
            return None;
        }
        match fs::read_link(&path) {
            Ok(next) => path = folder(&path).join(next),
            Err(_) => break,
        }
    }
    Some(path)
}

#[cfg(unix)]
mod os {
    use std::fs::{self, File, Metadata, OpenOptions, Permissions};
    use std::io;
    use std::os::fd::AsFd as _;
    use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
    use std::path::Path;

    fn identity(file: io::Result<Metadata>) -> Option<(u64, u64)> {
        file.ok().map(|file| (file.dev(), file.ino()))
    }

    pub fn is_same(a: &Path, b: &Path) -> bool {
        identity(fs::metadata(a)).is_some_and(|a| Some(a) == identity(fs::metadata(b)))
    }

    /// Returns standard output or standard error, if it goes to this path. If the file were opened
    /// again, the two writers would overwrite each other.
    pub fn standard_stream(path: &Path) -> Option<File> {
        let target = identity(fs::metadata(path))?;
        let streams = [
            io::stdout().as_fd().try_clone_to_owned(),
            io::stderr().as_fd().try_clone_to_owned(),
        ];
        let mut files = streams.into_iter().flatten().map(File::from);
        files.find(|file| identity(file.metadata()) == Some(target))
    }

    pub fn make_private(options: &mut OpenOptions) {
        options.mode(0o600);
    }

    /// Gives a private file the owner and permissions of the file that it replaces, as far as the
    /// user may do that and the file system has them.
    pub fn inherit_permissions(file: &File, old: &Metadata) {
        // The permissions of the old group must not go to another one.
        let kept = fchown(file, None, Some(old.gid())).map_or(0o707, |()| 0o777);
        drop(file.set_permissions(Permissions::from_mode(old.mode() & kept)));
        drop(fchown(file, Some(old.uid()), None));
    }
}

#[cfg(not(unix))]
mod os {
    use std::fs::{File, Metadata, OpenOptions};
    use std::path::Path;

    pub fn is_same(a: &Path, b: &Path) -> bool {
        a.canonicalize()
            .is_ok_and(|a| b.canonicalize().is_ok_and(|b| a == b))
    }

    pub fn standard_stream(_: &Path) -> Option<File> {
        None
    }

    pub fn make_private(_: &mut OpenOptions) {}

    pub fn inherit_permissions(_: &File, _: &Metadata) {}
}
