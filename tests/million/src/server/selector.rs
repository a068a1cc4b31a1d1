//! Selectors of fields and of labels.

use crate::objects::Object;

/// A field or label that must have one of some values, or must not.
struct Requirement {
    key: String,
    /// Empty if any value will do.
    values: Vec<String>,
    is_negated: bool,
}

impl Requirement {
    fn parse(text: &str) -> Self {
        let operators = [
            ("!=", true),
            ("==", false),
            ("=", false),
            (" notin ", true),
            (" in ", false),
        ];
        for (operator, is_negated) in operators {
            if let Some((key, values)) = text.split_once(operator) {
                let values = values.trim().trim_matches(['(', ')']).split(',');
                return Self {
                    key: key.trim().into(),
                    values: values.map(|value| value.trim().into()).collect(),
                    is_negated,
                };
            }
        }
        Self {
            key: text.trim_start_matches('!').into(),
            values: Vec::new(),
            is_negated: text.starts_with('!'),
        }
    }

    fn holds(&self, object: &Object) -> bool {
        let is_listed = |value: String| self.values.is_empty() || self.values.contains(&value);
        object.selectable(&self.key).is_some_and(is_listed) != self.is_negated
    }
}

/// The requirements of a request, which must all hold.
#[derive(Default)]
pub struct Selector(Vec<Requirement>);

impl Selector {
    /// Adds the requirements of a selector, such as `a=b,c in (d,e)`.
    pub fn add(&mut self, text: &str) {
        let mut is_in_set = false;
        let separates = |c: char| {
            is_in_set = c == '(' || is_in_set && c != ')';
            c == ',' && !is_in_set
        };
        let parts = text
            .split(separates)
            .map(str::trim)
            .filter(|part| !part.is_empty());
        self.0.extend(parts.map(Requirement::parse));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn matches(&self, object: &Object) -> bool {
        self.0.iter().all(|requirement| requirement.holds(object))
    }
}
