//! Commands for a POSIX shell, which reach the same cluster as this program.

use std::fmt;

use ipam_objects::text::{escape_json, quoted};
use serde::{Serialize, Serializer};

use crate::args::ClusterArgs;

/// A command, as parts between which a line may break.
#[derive(Clone, Debug)]
pub(super) struct Command(Vec<String>);

impl Command {
    /// Returns a call of a program with the options that choose the cluster.
    pub fn new(program: &str, cluster: &ClusterArgs) -> Self {
        let file = cluster
            .kubeconfig
            .as_ref()
            .map(|path| path.display().to_string());
        let options = [("--kubeconfig", &file), ("--context", &cluster.context)];
        let given = options
            .into_iter()
            .filter_map(|(option, value)| Some((option, value.as_ref()?)));
        given.fold(Self(vec![program.into()]), |all, (option, value)| {
            all.option(option, value)
        })
    }

    /// Adds words of this program, which need no quotes.
    pub fn words(mut self, words: &str) -> Self {
        self.0.push(words.into());
        self
    }

    /// Adds an argument that may contain any text.
    pub fn name(self, name: &str) -> Self {
        self.words(&quoted(name))
    }

    pub fn option(self, option: &str, value: &str) -> Self {
        self.words(&format!("{option} {}", quoted(value)))
    }

    /// Adds an argument that ends with JSON. In single quotes, its escapes stay readable.
    pub fn json(self, text: &str) -> Self {
        self.words(&format!("'{}'", escape_json(text).replace('\'', r"'\''")))
    }

    /// Returns the command in lines that fit a width, if its parts do.
    pub fn lines(&self, indent: usize, width: Option<usize>) -> String {
        let mut out = String::new();
        let mut line = " ".repeat(indent - 1);
        for part in &self.0 {
            let is_full = width.is_some_and(|width| line.len() + part.len() + 3 > width);
            if is_full && !line.trim().is_empty() {
                out += &(std::mem::replace(&mut line, " ".repeat(indent + 1)) + " \\\n");
            }
            line += &format!(" {part}");
        }
        out + &line + "\n"
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(" "))
    }
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}
