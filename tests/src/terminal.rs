//! The terminal of a person who has `ipamctl`, `kubectl` and `helm`, and pastes printed commands.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::say;
use crate::tools::tool;

/// The programs whose commands are suggested to users.
pub const PROGRAMS: [&str; 3] = ["ipamctl", "kubectl", "helm"];
/// Width of the terminal.
pub const COLUMNS: usize = 80;

/// Returns whether a text begins like a suggested command.
pub fn starts_a_command(text: &str) -> bool {
    let first = text.split_once(' ').map(|(first, _)| first);
    first.is_some_and(|first| first == "echo" || PROGRAMS.contains(&first))
}

/// Returns the commands that stand on lines of their own, as they are printed. The further lines of
/// a command are indented more than its first.
pub fn command_lines(text: &str) -> Vec<String> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut commands = Vec::new();
    let mut lines = text.lines().peekable();
    while let Some(first) = lines.next() {
        if indent(first) == 0 || !starts_a_command(first.trim_start()) {
            continue;
        }
        let mut command = first.to_owned();
        while let Some(next) = lines.next_if(|next| indent(next) > indent(first)) {
            command += &format!("\n{next}");
        }
        commands.push(command);
    }
    commands
}

/// What a command has printed, and how it has ended.
#[derive(Debug)]
pub struct Ended {
    /// Standard output; on a terminal, also standard error.
    pub output: String,
    /// Standard error.
    pub errors: String,
    /// Exit status.
    pub status: i32,
}

impl Ended {
    /// Returns whether the output contains a text, wherever its lines are broken.
    pub fn says(&self, text: &str) -> bool {
        let words = Vec::from_iter(self.output.split_whitespace());
        words.join(" ").contains(text)
    }
}

/// A shell without the environment of the developer.
pub struct Terminal {
    /// Has the programs and the kubeconfig.
    home: TempDir,
    editor: String,
}

impl Terminal {
    /// Opens a terminal with this program as `ipamctl`, and a kubeconfig with this text.
    pub fn new(ipamctl: &Path, kubeconfig: &str) -> Self {
        let home = tempfile::tempdir().expect("a folder");
        std::fs::write(home.path().join("kubeconfig"), kubeconfig).expect("written");
        std::fs::write(home.path().join("answer"), "y\n").expect("written");
        for name in PROGRAMS {
            let program = match name {
                "ipamctl" => ipamctl.to_owned(),
                _ => tool(name),
            };
            symlink(program, home.path().join(name)).expect("linked");
        }
        let editor = "false".into();
        Self { home, editor }
    }

    /// Sets the command that `kubectl edit` runs.
    #[must_use]
    pub fn with_editor(self, editor: String) -> Self {
        Self { editor, ..self }
    }

    /// Runs a command on the terminal, answers its question with yes, and prints all of it.
    pub async fn attempt(&self, command: &str) -> Ended {
        let file = self.home.path().join("command");
        std::fs::write(file, format!("{command}\n")).expect("written");
        let on_terminal = "script --quiet --return --command 'bash command' /dev/null < answer";
        let mut ended = self.shell(on_terminal).await;
        ended.output = ended.output.replace("\r\n", "\n");
        let Ended { output, errors, .. } = &ended;
        say(format!("$ {}\n{output}{errors}", command.trim()));
        ended
    }

    /// Does the same as [`Self::attempt`]. The command may report problems, but must not fail.
    pub async fn run(&self, command: &str) -> Ended {
        let ended = self.attempt(command).await;
        let status = ended.status;
        let reports = status == 2 && command.trim().starts_with("ipamctl ");
        assert!(status == 0 || reports, "exit status {status}: {command}");
        ended
    }

    /// Runs a script whose output goes to pipes.
    pub async fn shell(&self, script: &str) -> Ended {
        let home = self.home.path();
        let path = std::env::var("PATH").unwrap_or_default();
        let mut bash = Command::new("timeout");
        bash.args(["600", "bash", "-c", script])
            .current_dir(home)
            .env_clear()
            .env("PATH", format!("{}:{path}", home.display()))
            .env("HOME", home)
            .env("USER", "alice")
            .env("KUBECONFIG", home.join("kubeconfig"))
            .env("KUBE_EDITOR", &self.editor)
            .env("COLUMNS", COLUMNS.to_string())
            .env("NO_COLOR", "1")
            .env("IPAMCTL_SECOND_READ_AFTER", "1s");
        let run = move || bash.output().expect("runs");
        let done = tokio::task::spawn_blocking(run).await.expect("ends");
        crate::crash::assert_no_crash(&done);
        Ended {
            output: String::from_utf8(done.stdout).expect("text"),
            errors: String::from_utf8(done.stderr).expect("text"),
            status: done.status.code().expect("not killed"),
        }
    }
}
