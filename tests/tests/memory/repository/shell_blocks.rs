//! The shell blocks of the manual can be pasted into an interactive zsh, which has no comments: it
//! runs `#` as a command, or passes the rest of the line as arguments.

use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag, TagEnd};

use super::links::pages;

/// Returns the lines of the shell blocks that have a comment.
fn commented_lines(page: &str) -> Vec<String> {
    let mut language = String::new();
    let mut found = Vec::new();
    for event in Parser::new(page) {
        match event {
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(name))) => {
                language = name.into_string();
            }
            Event::End(TagEnd::CodeBlock) => language.clear(),
            Event::Text(text) => {
                for line in text.lines() {
                    let is_command = match language.as_str() {
                        "sh" | "bash" | "shell" => true,
                        "console" => line.starts_with("$ "),
                        _ => false,
                    };
                    if is_command && line.split_whitespace().any(|word| word.starts_with('#')) {
                        found.push(line.to_owned());
                    }
                }
            }
            _ => {}
        }
    }
    found
}

#[test]
fn comments_are_found_only_in_commands() {
    let page = "# Title\n\n1. Step\n\n   ```sh\n   # first\n   ls   # second\n   curl a#b\n   ```\n\n\
                ```console\n$ ls # third\n# output\n```\n\n```yaml\n# a key\n```\n";
    assert_eq!(
        commented_lines(page),
        ["# first", "ls   # second", "$ ls # third"]
    );
}

#[test]
fn shell_blocks_have_no_comments() {
    let mut found = Vec::new();
    for (page, text) in pages() {
        for line in commented_lines(&text) {
            found.push(format!("{}: {line}", page.display()));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}
