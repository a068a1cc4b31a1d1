//! A person who runs `doctor`, and pastes the commands of its screen into a terminal.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use ipam_tests::control_plane::tool;
use ipam_tests::say;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::shell::{repo, result};
use crate::suggestions::{PROGRAMS, command_lines};

/// The name of the pool of each incident.
pub const POOL: &str = "default-ipv4";
/// That name, as somebody has typed it into an annotation.
pub const MISTYPED: &str = "defualt-ipv4";

const COLUMNS: usize = 80;

pub struct User {
    /// Has the programs and the kubeconfig.
    home: TempDir,
    /// The range that the network team has given for a new pool.
    cidr: String,
}

impl User {
    /// The cluster is the context `test` of the user's kubeconfig. The current context has no
    /// permissions, so a printed command fails unless it names the context, too.
    pub fn new(kubeconfig: &Path, cidr: String) -> Self {
        let home = tempfile::tempdir().expect("a folder");
        let text = std::fs::read_to_string(kubeconfig).expect("readable");
        let mut config: Value = serde_json::from_str(&text).expect("JSON");
        let user = json!({"name": "nobody", "user": {"token": "nobody"}});
        let context = json!({"name": "other", "context": {"cluster": "test", "user": "nobody"}});
        config["users"] = json!([config["users"][0], user]);
        config["contexts"] = json!([config["contexts"][0], context]);
        config["current-context"] = "other".into();
        std::fs::write(home.path().join("kubeconfig"), config.to_string()).expect("written");
        std::fs::write(home.path().join("answer"), "y\n").expect("written");
        for name in PROGRAMS {
            let program = match name {
                "ipamctl" => env!("CARGO_BIN_EXE_ipamctl").into(),
                _ => tool(name),
            };
            symlink(program, home.path().join(name)).expect("linked");
        }
        Self { home, cidr }
    }

    /// Runs `doctor`, and returns its screen and its exit status.
    pub async fn doctor(&self) -> (String, i32) {
        let (screen, notes, status) = self.shell("ipamctl doctor --context test").await;
        assert!(matches!(status, 0 | 2), "{screen}{notes}");
        (screen, status)
    }

    /// Runs the commands of a screen from top to bottom, and those that `simulate` prints.
    pub async fn follow(&self, screen: &str) {
        let commands = command_lines(screen);
        assert!(!commands.is_empty(), "no command is printed:\n{screen}");
        for line in screen.lines().filter(|l| l.chars().count() > COLUMNS) {
            let is_command = commands.iter().any(|command| command.contains(line));
            assert!(is_command, "the line is too long: {line}");
        }
        for command in commands {
            let mut words = command.split_whitespace();
            let skips_a_check = words.any(|word| ["--yes", "-y", "--force"].contains(&word));
            assert!(!skips_a_check, "{command}");
            let output = self.run(&self.completed(&command)).await;
            if command.trim().starts_with("ipamctl simulate ") {
                Box::pin(self.follow(&output.replace('\r', ""))).await;
            }
        }
    }

    /// Replaces the words that stand for what only a person knows.
    fn completed(&self, command: &str) -> String {
        let chart = repo("charts/ipam-operator").display().to_string();
        let answers = [("CIDR", &*self.cidr), ("CHART", &chart)];
        let fill = |command: String, (word, answer)| command.replace(word, answer);
        answers.into_iter().fold(command.into(), fill)
    }

    /// Runs a command on a terminal, and answers its question with yes. It may report problems, but
    /// must not fail. Returns its screen.
    pub async fn run(&self, command: &str) -> String {
        let file = self.home.path().join("command");
        std::fs::write(file, format!("{command}\n")).expect("written");
        let on_terminal = "script --quiet --return --command 'bash command' /dev/null < answer";
        let (output, errors, status) = self.shell(on_terminal).await;
        say(format!("$ {}\n{output}{errors}", command.trim()));
        let reports = status == 2 && command.trim().starts_with("ipamctl ");
        assert!(status == 0 || reports, "exit status {status}: {command}");
        output
    }

    async fn shell(&self, script: &str) -> (String, String, i32) {
        let home = self.home.path();
        let path = std::env::var("PATH").unwrap_or_default();
        let mut bash = Command::new("timeout");
        bash.args(["300", "bash", "-c", script])
            .current_dir(home)
            .env_clear()
            .env("PATH", format!("{}:{path}", home.display()))
            .env("HOME", home)
            .env("USER", "alice")
            .env("KUBECONFIG", home.join("kubeconfig"))
            .env("KUBE_EDITOR", format!("sed -i s/{MISTYPED}/{POOL}/"))
            .env("COLUMNS", COLUMNS.to_string())
            .env("NO_COLOR", "1")
            .env("IPAMCTL_SECOND_READ_AFTER", "1s");
        let run = move || result(&bash.output().expect("runs"));
        let (out, errors, status) = tokio::task::spawn_blocking(run).await.expect("ends");
        (out, errors, status.expect("not killed"))
    }
}
