//! The commands in the string literals of the product. They include those of events, alerts and the
//! status page, and of errors that no dump causes.

use ipam_tests::{files, is_test, repo};

use super::{COMPUTED, PROGRAMS, Suggestions, starts_a_command};

const FOLDERS: [&str; 8] = [
    "accounting/src",
    "cli/src",
    "controller/src",
    "datastore",
    "diagnosis/src",
    "ipam/src",
    "metrics/src",
    "monitoring/src",
];

pub fn gather() -> Suggestions {
    let mut found = Suggestions::new();
    for (path, source) in FOLDERS.iter().flat_map(|folder| files(folder, &["rs"])) {
        if is_test(&path) {
            continue;
        }
        let place = path.strip_prefix(repo("")).expect("below the root");
        for command in commands(&source) {
            found.insert(command, place.display().to_string());
        }
    }
    found
}

/// Returns the commands of a file, with [`COMPUTED`] for each argument of a format string.
fn commands(source: &str) -> Vec<String> {
    let code = code(source);
    let mut found = Vec::new();
    // On the status page, a command is the whole literal of an element `code`.
    for (open, close) in [("`", '`'), ("code { \"", '"')] {
        let starts = code.split(open).skip(1).filter(|s| starts_a_command(s));
        found.extend(starts.filter_map(|s| s.split(close).next().map(without_arguments)));
    }
    // The steps of a diagnosis begin with a literal, and values may follow.
    for program in PROGRAMS {
        let call = format!("{program}(\"");
        let starts = code.split(&call).skip(1);
        let starts = starts.filter_map(|rest| rest.split('"').next());
        found.extend(starts.map(|start| format!("{program} {start} {COMPUTED}")));
    }
    found
}

/// Returns a file without its comments and tests, and with each literal on one line.
fn code(source: &str) -> String {
    let product = source.split("#[cfg(test)]\nmod tests {").next();
    let mut code = String::new();
    for line in product.unwrap_or_default().lines().map(str::trim_start) {
        match line.strip_suffix('\\') {
            _ if line.starts_with("//") => {}
            Some(start) => code += start,
            None => code += &format!("{line}\n"),
        }
    }
    code
}

/// Replaces everything between braces.
fn without_arguments(command: &str) -> String {
    let mut depth = 0;
    let mut plain = String::new();
    for letter in command.replace("\\\"", "\"").chars() {
        match letter {
            '{' if depth == 0 => {
                plain += COMPUTED;
                depth = 1;
            }
            '{' => depth += 1,
            '}' => depth -= 1,
            _ if depth == 0 => plain.push(letter),
            _ => {}
        }
    }
    plain
}

#[test]
fn literals_count_and_comments_and_tests_do_not() {
    let source = r#"
        /// Like `ipamctl a`.
        const A: &str = "run `ipamctl b \
            --node {node}`, not `b`";
        html! { code { "ipamctl c" } }
        Command::kubectl("d -n").value(namespace);"#;
    let tests = "#[cfg(test)]\nmod tests {\n\"`ipamctl e`\"";
    let want = [
        "ipamctl b --node COMPUTED",
        "ipamctl c",
        "kubectl d -n COMPUTED",
    ];
    assert_eq!(commands(&format!("{source}\n{tests}")), want);
}

#[test]
fn only_one_module_constructs_commands_that_change_a_cluster() {
    let readers = "check doctor drain explain history room show simulate status stuck top \
                   describe get logs";
    let mut count = 0;
    for (path, source) in FOLDERS
        .iter()
        .flat_map(|folder| files(folder, &["rs"]))
        .filter(|(path, _)| !is_test(path))
    {
        for program in PROGRAMS {
            for rest in code(&source).split(&format!("::{program}(")).skip(1) {
                let verb = rest
                    .trim_start()
                    .split(['"', ' '])
                    .nth(1)
                    .unwrap_or_default();
                assert!(
                    readers.split(' ').any(|reader| reader == verb),
                    "{}: {program} {verb}",
                    path.display()
                );
                count += 1;
            }
        }
    }
    assert!(count > 30, "{count}");
}

#[test]
fn every_runbook_that_a_program_links_exists() {
    let runbooks = std::fs::read_to_string(repo("docs/runbooks.md")).expect("exists");
    let anchors = runbooks.to_lowercase().replace(' ', "-");
    for (path, source) in FOLDERS.iter().flat_map(|folder| files(folder, &["rs"])) {
        for rest in code(&source)
            .split("docs/runbooks.md#")
            .skip(1)
            .filter(|rest| !rest.starts_with('{'))
        {
            let anchor = rest.split(['"', ' ', ')']).next().unwrap_or_default();
            let anchor = anchor.trim_end_matches('.');
            assert!(
                anchors.contains(&format!("#-{anchor}\n")),
                "{}: {anchor}",
                path.display()
            );
        }
    }
}
