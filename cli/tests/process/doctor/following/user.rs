//! A person who runs `doctor`, and pastes the commands of its screen into a terminal.

use std::path::Path;

use ipam_tests::terminal::{COLUMNS, Terminal, command_lines};
use serde_json::{Value, json};

use crate::support::diagnosed::Diagnosed;
use crate::support::shell::{repo, words};

/// The name of the pool of each incident.
pub const POOL: &str = "default-ipv4";
/// That name, as somebody has typed it into an annotation.
pub const MISTYPED: &str = "defualt-ipv4";

pub struct User {
    terminal: Terminal,
    /// The range that the network team has given for a new pool.
    cidr: String,
}

impl User {
    /// The cluster is the context `test` of the user's kubeconfig. The current context has no
    /// permissions, so a printed command fails unless it names the context, too.
    pub fn new(kubeconfig: &Path, cidr: String) -> Self {
        let text = std::fs::read_to_string(kubeconfig).expect("readable");
        let mut config: Value = serde_json::from_str(&text).expect("JSON");
        let user = json!({"name": "nobody", "user": {"token": "nobody"}});
        let context = json!({"name": "other", "context": {"cluster": "test", "user": "nobody"}});
        config["users"] = json!([config["users"][0], user]);
        config["contexts"] = json!([config["contexts"][0], context]);
        config["current-context"] = "other".into();
        let ipamctl = Path::new(env!("CARGO_BIN_EXE_ipamctl"));
        let terminal = Terminal::new(ipamctl, &config.to_string())
            .with_editor(format!("sed -i s/{MISTYPED}/{POOL}/"));
        Self { terminal, cidr }
    }

    /// Runs `doctor`, and returns its screen and its exit status.
    pub async fn doctor(&self) -> (String, i32) {
        let doctor = self.terminal.shell("ipamctl doctor --context test").await;
        assert!(matches!(doctor.status, 0 | 2), "{doctor:?}");
        (doctor.output, doctor.status)
    }

    /// Runs `doctor`, and returns its result as JSON.
    pub async fn diagnosis(&self) -> Diagnosed {
        self.diagnose("ipamctl doctor --context test -o json").await
    }

    /// Runs `collect`, and returns the result of `doctor` for that dump.
    pub async fn diagnosis_of_dump(&self) -> Diagnosed {
        self.diagnose("ipamctl collect - --context test | ipamctl doctor --from - -o json")
            .await
    }

    async fn diagnose(&self, script: &str) -> Diagnosed {
        let doctor = self.terminal.shell(script).await;
        let list: Value =
            serde_json::from_str(&doctor.output).unwrap_or_else(|_| panic!("{doctor:?}"));
        Diagnosed {
            item: list["items"][0].clone(),
            status: doctor.status,
        }
    }

    /// Runs the commands of a screen from top to bottom, and those that `simulate` prints.
    pub async fn follow(&self, screen: &str) {
        let mut commands = Vec::from_iter(Self::pool_from_runbook(screen));
        commands.extend(command_lines(screen));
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
                Box::pin(self.follow(&output)).await;
            }
        }
    }

    /// Fills in the runbook's template, if the screen refers to it.
    fn pool_from_runbook(screen: &str) -> Option<String> {
        let unfolded = words(screen).replace(" set to ", " ");
        let words = Vec::from_iter(
            unfolded
                .split_once("#restoring-a-pool")?
                .0
                .split_whitespace(),
        );
        // Without "set to", the step has each setting directly before its value.
        let after = |key| {
            let at = words.iter().rposition(|word| *word == key).expect(key);
            words[at + 1].trim_matches([',', '.', '`'])
        };
        let name = words
            .iter()
            .rfind(|word| word.starts_with("ipv4-"))
            .expect("the name of the pool");
        let runbooks = std::fs::read_to_string(repo("docs/runbooks.md")).expect("exists");
        let (_, section) = runbooks
            .split_once("# Restoring a pool")
            .expect("a runbook");
        let template = section.split("```").nth(1).expect("a template");
        let mut pool = String::new();
        for line in template.lines().skip(1) {
            let (key, value) = line.split_once(':').expect("a field");
            let value = match key.trim() {
                "name" => name,
                key @ ("cidr" | "blockSize" | "nodeSelector" | "disabled") => after(key),
                "vxlanMode" | "ipipMode" => "Never",
                "natOutgoing" => "true",
                "disableBGPExport" => "false",
                _ => value,
            };
            pool += &format!("{key}: {value}\n");
        }
        Some(format!(
            "echo '{pool}' | kubectl create --context test -f -"
        ))
    }

    /// Replaces the words that stand for what only a person knows.
    fn completed(&self, command: &str) -> String {
        command.replace("CIDR", &self.cidr)
    }

    /// Runs a command on a terminal, and answers its question with yes. It may report problems, but
    /// must not fail. Returns its screen.
    pub async fn run(&self, command: &str) -> String {
        self.terminal.run(command).await.output
    }
}
