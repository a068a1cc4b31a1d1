//! What `check` finds, and how it says so.

mod broken_setups;
mod early_warnings;
mod invalid_objects;
mod owners;
mod text;
