//! Files and arguments, as users give them.

mod arguments;
mod not_judged;
mod pasted;
mod sources;
