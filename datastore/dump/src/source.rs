//! The input files.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::ControlFlow::{Break, Continue};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::bundle::Preview;
use crate::error::DumpError;
use crate::input::error::{InputError, InputErrorKind};
use crate::input::files::{InputFile, add, name_of};
use crate::input::packing::Member;
use crate::input::piece::{Head, Piece};
use crate::input::split::cut;

/// An input file, which may be an archive. Standard input and pipes are copied to a temporary file
/// so that they can be read again.
#[derive(Debug)]
pub struct Input {
    pub(crate) file: InputFile,
    /// Kind and `apiVersion` of every list, by member and index, read on first use.
    heads: OnceLock<BTreeMap<(usize, usize), Head>>,
}

impl Input {
    /// Opens an input; `-` is standard input.
    ///
    /// # Errors
    /// The input cannot be read.
    pub fn open(path: &Path) -> Result<Self, DumpError> {
        let file = InputFile::open(path, u64::MAX);
        Ok(Self::new(file.map_err(|e| {
            DumpError::new(name_of(path), e.to_string())
        })?))
    }

    /// Returns the files at these paths, and those in the folders among them.
    pub(crate) fn all(paths: &[PathBuf]) -> Result<Vec<Self>, DumpError> {
        let mut files = Vec::new();
        for path in paths {
            add(&mut files, path).map_err(|e| DumpError::new(name_of(path), e.to_string()))?;
        }
        Ok(files.into_iter().map(Self::new).collect())
    }

    fn new(file: InputFile) -> Self {
        let heads = OnceLock::new();
        Self { file, heads }
    }

    /// Passes each text of the file to `each`, with what its name and start show, up to an error.
    pub(crate) fn texts<E>(
        &self,
        mut each: impl FnMut(Member<'_>, Preview) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut done = Ok(());
        self.file.members(&mut |mut member| {
            let preview = Preview::read(&mut member);
            done = each(member, preview);
            if done.is_ok() {
                Continue(())
            } else {
                Break(())
            }
        });
        done
    }

    /// Passes the pieces of all texts to `each`, with the index of their member. Errors are left to
    /// the loading, which knows what they mean.
    pub(crate) fn pieces(&self, mut each: impl FnMut(usize, Piece<'_>)) {
        let Ok(()) = self.texts(|member, preview| {
            if preview.is_wanted
                && let Ok(mut text) = member.text
            {
                drop(cut(&mut text, &mut |piece| {
                    each(member.index, piece);
                    Ok::<(), Infallible>(())
                }));
            }
            Ok::<(), Infallible>(())
        });
    }

    /// Returns the kind and `apiVersion` that an object inherits from its list. A list may state
    /// them after its items, so the first call reads the whole input.
    pub(crate) fn head(&self, member: usize, list: Option<usize>) -> Result<Head, InputError> {
        let Some(list) = list else {
            return Ok(Head::default());
        };
        // Several threads may ask at the same time. All but one of them wait.
        let heads = self.heads.get_or_init(|| {
            let mut heads = BTreeMap::new();
            self.pieces(|member, piece| {
                if let Piece::End(index, list) = piece {
                    heads.insert((member, index), list.head);
                }
            });
            heads
        });
        let unended = || {
            InputError::new(
                InputErrorKind::UnendedList,
                1,
                "the list of this item has no end",
            )
        };
        heads.get(&(member, list)).cloned().ok_or_else(unended)
    }

    /// Returns the same as [`Self::head`], if any object has needed it.
    pub(crate) fn known_head(&self, member: usize, list: Option<usize>) -> Option<&Head> {
        self.heads.get()?.get(&(member, list?))
    }
}
