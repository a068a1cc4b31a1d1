//! The lock that kubectl takes before it changes a kubeconfig: a file beside it.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use backon::{ConstantBuilder, Retryable as _};

/// Pause between two attempts. kubectl holds the lock only while it writes.
const PAUSE: Duration = Duration::from_millis(100);
const RETRIES: usize = 20;

/// Another program holds the lock, or has left it behind.
#[derive(Debug, thiserror::Error)]
#[error("the lock {} exists; delete it if no kubectl is running", .0.display())]
pub(super) struct Locked(PathBuf);

/// Holds the lock until it is dropped. Where no file can be created, there is nothing to hold.
pub(super) struct FileLock(Option<PathBuf>);

impl FileLock {
    pub async fn take(kubeconfig: &Path) -> Result<Self, Locked> {
        let path = kubeconfig.with_added_extension("lock");
        let attempt = || async {
            match File::create_new(&path) {
                Ok(_) => Ok(Self(Some(path.clone()))),
                Err(e) if e.kind() == ErrorKind::AlreadyExists => Err(Locked(path.clone())),
                Err(_) => Ok(Self(None)),
            }
        };
        let pauses = ConstantBuilder::new()
            .with_delay(PAUSE)
            .with_max_times(RETRIES);
        attempt.retry(pauses).await
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        if let Some(path) = &self.0 {
            let _ = std::fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lock_that_cannot_be_created_is_not_held_by_another_program() {
        let folder = tempfile::tempdir().expect("a folder");
        // Unlike a folder that is read-only, a missing one also stops root.
        let kubeconfig = folder.path().join("missing/config");
        assert!(FileLock::take(&kubeconfig).await.is_ok());
    }
}
