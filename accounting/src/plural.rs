//! Numbers with their nouns in messages.

use std::fmt::Display;

/// Returns a number followed by the words that agree with it.
///
/// ```
/// use ipam_accounting::plural::quantity;
///
/// assert_eq!(quantity(1, "address is", "addresses are"), "1 address is");
/// assert_eq!(quantity(0, "address is", "addresses are"), "0 addresses are");
/// ```
pub fn quantity(number: impl Display, singular: &str, plural: &str) -> String {
    let number = number.to_string();
    let words = if number == "1" { singular } else { plural };
    format!("{number} {words}")
}
