//! The help: the commands grouped by task, and the exit statuses and examples of each.

use std::fmt::Write as _;

use clap::Command;

use crate::commands::split::USAGE;
use crate::output::Screen;

/// The commands for one task.
#[derive(Debug)]
pub struct Group {
    /// The task, which continues "Commands to".
    pub task: &'static str,
    /// Command lines without the name of the program. The commands are listed in this order, each
    /// with its first example.
    pub examples: &'static [&'static str],
}

/// All commands that the help lists.
pub const GROUPS: &[Group] = &[
    Group {
        task: "find out what is wrong",
        examples: &[
            "doctor",
            "doctor --all-contexts",
            "doctor --from dump.yaml",
            "stuck",
            "stuck -n shop",
            "check",
            "check --only leaked --node worker-1",
            "check --from dump.yaml -o json",
            "status",
        ],
    },
    Group {
        task: "look something up",
        examples: &[
            "show --blocks",
            "show --ip 10.48.0.43",
            "show --node worker-1",
            "explain 10.48.0.43",
            "explain shop/web-1",
            "explain node/worker-1",
            "history 10.48.0.43 --at 2026-01-15T14:00:00Z",
            "top namespaces",
            "top nodes --limit 5",
            "diff before.yaml",
            "diff before.yaml after.yaml",
        ],
    },
    Group {
        task: "repair",
        examples: &[
            "release --all-leaked --dry-run",
            "release --all-leaked --node worker-1",
            "release --empty-blocks --dry-run",
            "release 10.48.0.43 10.48.0.44",
            "adopt --dry-run",
            "adopt -n shop",
            "repair --dry-run",
        ],
    },
    Group {
        task: "plan capacity",
        examples: &[
            "room",
            "room --node worker-1 -n shop",
            "simulate --new-cluster --nodes 300",
            "simulate --cidr 10.48.0.0/16 --nodes 300 --pods-per-node 60",
            "simulate --add-nodes 50 --add-pool 10.49.0.0/16",
            "drain old-pool --to new-pool",
        ],
    },
    Group {
        task: "change pools and settings",
        examples: &[
            "configure --strict-affinity true --dry-run",
            "split default-ipv4 4 --dry-run",
            "lock --reason 'splitting a pool'",
            "unlock",
        ],
    },
    Group {
        task: "get support and set up",
        examples: &[
            "collect dump.yaml",
            "collect dump.yaml --pseudonymize",
            "version",
            "version --client",
            "completion bash",
        ],
    },
];

/// The commands that can exit with status 2, each with the words that continue "The exit status is
/// 2 if". The descriptions of `drain` and `simulate` have a sentence of their own.
const PROBLEMS: &[(&str, &str)] = &[
    (
        "doctor",
        "a problem needs manual action, or a check could not be completed",
    ),
    (
        "stuck",
        "IPAM cannot assign an address to a listed pod, or the pod's failed sandboxes still have \
         addresses allocated",
    ),
    (
        "check",
        "an address is leaked, or a finding is a warning or an error",
    ),
    (
        "status",
        "there is no leader, a replica cannot be read, or a condition is abnormal",
    ),
    (
        "history",
        "a gap in the logs makes the answer unknown or incomplete",
    ),
    (
        "release",
        "a write failed, or an address that you specified was refused or is not allocated. With \
         --all-leaked or --empty-blocks, the status is 2 if a write failed, most nodes are \
         missing, the IPAM configuration is invalid, an object cannot be read, or a pod uses an \
         address in an empty or lost block",
    ),
    ("adopt", "an address was refused, or a write failed"),
    ("repair", "a repair failed"),
    (
        "room",
        "a node, or a namespace that specifies its own pools, has no address left for a new pod",
    ),
];

/// Width of the list of commands, and the column at which their descriptions start.
const WIDTH: usize = 80;
const INDENT: usize = 14;

/// The list of commands takes the place of the text before the help, the only other part that can
/// differ between `-h` and `--help`.
const TEMPLATE: &str = "\
{about-with-newline}
{usage-heading} {usage}

{before-help}Options:
{options}{after-help}";

fn command_of(example: &str) -> &str {
    example.split(' ').next().unwrap_or_default()
}

/// Adds the groups and the examples to the help of a parser. `program` is what users type to run it.
pub fn with_help(parser: Command, program: &str) -> Command {
    let short = list(&parser, None);
    let long = list(&parser, Some(program));
    parser
        .help_template(TEMPLATE)
        .before_help(short)
        .before_long_help(long)
        .mut_subcommands(|command| with_examples(with_exit_status(command), program))
}

/// Returns the commands by task; with the name of the `program`, also an example of each.
fn list(parser: &Command, program: Option<&str>) -> String {
    let mut screen = Screen::default();
    screen.width = Some(WIDTH);
    let mut text = String::new();
    for group in GROUPS {
        let _ = writeln!(text, "\nCommands to {}:", group.task);
        for examples in group
            .examples
            .chunk_by(|a, b| command_of(a) == command_of(b))
        {
            let name = command_of(examples[0]);
            let Some(about) = parser.find_subcommand(name).and_then(Command::get_about) else {
                continue;
            };
            let about = screen.fold(&about.to_string(), INDENT);
            let _ = write!(
                text,
                "{:INDENT$}{}",
                format!("  {name}"),
                about.trim_start()
            );
            if let Some(program) = program {
                let _ = writeln!(text, "{:INDENT$}$ {program} {}", "", examples[0]);
            }
        }
    }
    text.trim().into()
}

fn with_exit_status(command: Command) -> Command {
    let name = command.get_name();
    let Some((_, problems)) = PROBLEMS.iter().find(|(known, _)| *known == name) else {
        return command;
    };
    let sentence = format!("The exit status is 2 if {problems}.");
    let long = match command.get_after_long_help() {
        Some(details) => format!("{details}\n\n{sentence}"),
        None => sentence,
    };
    command.after_long_help(long)
}

fn with_examples(mut command: Command, program: &str) -> Command {
    if command.get_name() == "split" {
        command = command.override_usage(USAGE.replace("ipamctl", program));
    }
    let all = GROUPS.iter().flat_map(|group| group.examples);
    let own = all.filter(|example| command_of(example) == command.get_name());
    let lines: String = own.map(|words| format!("\n  {program} {words}")).collect();
    if lines.is_empty() {
        return command;
    }
    let examples = format!("Examples:{lines}");
    if let Some(details) = command.get_after_long_help() {
        let long = format!("{details}\n\n{examples}");
        command = command.after_long_help(long);
    }
    command.after_help(examples)
}
