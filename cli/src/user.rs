//! The person who runs the program.

use std::io::{BufRead as _, IsTerminal as _, Write as _};

use ipam_client::lookup::authenticated_user;

use crate::Error;
use crate::snapshot::ClusterClient;

/// Asks the user for confirmation on standard error.
///
/// # Errors
/// Standard input is not a terminal.
pub(crate) fn confirmed(question: &str) -> Result<bool, Error> {
    if !std::io::stdin().is_terminal() {
        return Err(Error::Unconfirmed);
    }
    let mut err = std::io::stderr().lock();
    drop(write!(err, "{question} [y/N] ").and_then(|()| err.flush()));
    let mut answer = String::new();
    std::io::stdin()
        .lock()
        .read_line(&mut answer)
        .map_err(|_| Error::Unconfirmed)?;
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}

/// Returns the name of the user who runs the program. A pod often has none in its environment, so
/// the API server is asked then.
pub(crate) fn user_name(cluster: &ClusterClient) -> String {
    let names = ["USER", "LOGNAME", "USERNAME"].into_iter();
    let mut names = names.filter_map(|name| std::env::var(name).ok());
    let local = names.find(|name| !name.is_empty());
    let name = local.or_else(|| cluster.wait(authenticated_user(cluster.store.connection())));
    name.unwrap_or_else(|| "an unknown user".into())
}
