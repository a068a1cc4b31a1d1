//! Tests the output and exit status of the built program, by command.

mod adopt;
mod all_commands;
mod check;
mod connection;
mod doctor;
mod drain;
mod explain;
mod history;
mod input;
mod manual;
mod release;
mod repair;
mod room;
mod simulate;
mod split;
mod status;
mod stuck;
mod support;
mod version;
