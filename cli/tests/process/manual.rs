//! The manual, the help, and the commands that both suggest.

mod docs;
mod help;
mod runbooks;
mod suggestions;
