//! The sentences that a test has seen, which only a golden file checks.
//!
//! A test asserts kinds, objects and commands. Where only a sentence shows a fact, the test records
//! that output here. `BLESS=1` then rewrites the file after a message is reworded.

use std::cell::RefCell;

use serde_json::Value;

use crate::support::shell::golden;

/// Returns the [`Wording`] of the calling test. Its file is `cli/tests/golden/wording/MODULE/TEST.txt`.
macro_rules! wording {
    () => {{
        fn here() {}
        $crate::support::wording::Wording::for_test(std::any::type_name_of_val(&here))
    }};
}
pub(crate) use wording;

/// The outputs of one test. They are compared with its golden file when this value is dropped.
pub struct Wording {
    file: String,
    outputs: RefCell<Vec<String>>,
}

impl Wording {
    /// Begins the file of a test. `path` is that of an item within the test.
    pub fn for_test(path: &str) -> Self {
        let mut parts: Vec<&str> = path.split("::").skip(1).collect();
        parts.retain(|part| *part != "{{closure}}");
        parts.pop();
        Self {
            file: format!("wording/{}.txt", parts.join("/")),
            outputs: RefCell::default(),
        }
    }

    /// Records an output.
    pub fn add(&self, output: &str) {
        let output = without_temporary_files(output.trim_end());
        self.outputs.borrow_mut().push(output);
    }

    /// Records a text field of each item of a result.
    #[track_caller]
    pub fn add_field(&self, items: &[Value], field: &str) {
        let texts: Vec<&str> = items
            .iter()
            .map(|item| item[field].as_str().unwrap_or("(none)"))
            .collect();
        assert!(!texts.is_empty(), "the result has no items");
        self.add(&texts.join("\n"));
    }
}

impl Drop for Wording {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            golden(&self.file, self.outputs.take().join("\n---\n") + "\n");
        }
    }
}

/// Replaces the paths of temporary files, which differ in each run.
fn without_temporary_files(text: &str) -> String {
    let directory = std::env::temp_dir().join("").display().to_string();
    let mut parts = text.split(&directory);
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        out += "FILE";
        out += part.trim_start_matches(|c: char| c.is_alphanumeric() || "./-_".contains(c));
    }
    out
}
