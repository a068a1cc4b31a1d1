//! Writing of files, so that neither a failure nor a wrong name loses anything.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use ipam_atomic_file::is_same_file;

use crate::input::files::in_folder;

/// Writes a file with the content that `write` produces. `failed` converts errors of the file.
///
/// The content goes to a temporary file in the same folder, which is then renamed: readers see the
/// old content or all of the new one. An existing file keeps its permissions, and a symbolic link
/// stays a link. Pipes, devices and open descriptors such as `/dev/stdout` are written directly.
/// A file that can be written but not replaced, such as a mount point, is overwritten once the
/// content is complete.
///
/// # Errors
/// The path is one of `inputs`, the file cannot be written, or `write` fails.
pub fn write_file<T, E>(
    path: &Path,
    inputs: &[PathBuf],
    failed: impl Fn(io::Error) -> E,
    write: impl FnOnce(&mut (dyn Write + Send)) -> Result<T, E>,
) -> Result<T, E> {
    refuse_input(path, inputs).map_err(&failed)?;
    ipam_atomic_file::write(path, failed, write)
}

/// Checks that writing to `path` would not replace one of `inputs` or a file in such a folder,
/// under whatever name. `-` is standard input. [`write_file`] does the same; a command calls this
/// to fail before a long run.
///
/// # Errors
/// The path is one of the inputs.
pub fn refuse_input(path: &Path, inputs: &[PathBuf]) -> io::Result<()> {
    if !path.is_file() {
        return Ok(());
    }
    let is_target = |input: &&PathBuf| match input.to_str() {
        Some("-") => is_same_file(path, Path::new("/dev/stdin")),
        _ if input.is_dir() => in_folder(input).any(|file| is_same_file(path, &file.path)),
        _ => is_same_file(path, input),
    };
    match inputs.iter().find(is_target) {
        Some(input) => Err(io::Error::new(
            ErrorKind::InvalidInput,
            format!(
                "this file is {} the input {}, which would be lost: choose another name",
                if input.is_dir() { "part of" } else { "also" },
                input.display()
            ),
        )),
        None => Ok(()),
    }
}
