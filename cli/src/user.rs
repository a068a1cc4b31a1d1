//! The person who runs the program.

use std::io::{BufRead as _, IsTerminal as _, Write as _};

use crate::Error;

/// Asks the user for confirmation on standard error.
///
/// # Errors
/// Standard input is not a terminal.
pub fn confirmed(question: &str) -> Result<bool, Error> {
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
