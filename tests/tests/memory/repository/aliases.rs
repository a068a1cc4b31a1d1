//! The names of Calico's library, by which a reader can search the rustdoc of `ipam`.

use ipam_tests::{files, repo};

/// Returns the text of a table cell between its first two backticks.
fn first_code(cell: &str) -> &str {
    cell.split('`').nth(1).expect("a name in backticks")
}

/// Returns the name of the first function after each alias `name` in a source file.
fn functions_with_alias<'a>(source: &'a str, name: &str) -> Vec<&'a str> {
    let attribute = format!("#[doc(alias = \"{name}\")]");
    source
        .split(attribute.as_str())
        .skip(1)
        .filter_map(|rest| rest.split_once(" fn "))
        .filter_map(|(_, signature)| signature.split(['(', '<']).next())
        .collect()
}

#[test]
fn each_calico_name_in_the_guide_is_an_alias_of_its_function() {
    let guide = std::fs::read_to_string(repo("docs/library.md")).expect("found");
    let (_, table) = guide.split_once("\n| Calico |").expect("a table");
    let rows: Vec<&str> = table
        .lines()
        .skip(2)
        .take_while(|line| line.starts_with('|'))
        .collect();
    assert!(!rows.is_empty());
    let sources = files("ipam/src", &["rs"]);
    for row in rows {
        let cells: Vec<&str> = row.split('|').collect();
        let name = first_code(cells[1]);
        let function = first_code(cells[2]).rsplit("::").next().expect("a name");
        let aliased: Vec<&str> = sources
            .iter()
            .flat_map(|(_, source)| functions_with_alias(source, name))
            .collect();
        assert_eq!(aliased, [function], "{name}");
    }
}
