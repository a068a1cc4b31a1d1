//! Objects that are encoded once, with gaps for the texts in which they differ.

use serde_json::Value;

use super::Format;
use super::text::Text;

/// The names of the gaps of a template, each with its text.
pub type Texts<const N: usize> = [(&'static str, Text); N];

/// An encoded object with gaps.
pub struct Template {
    /// The bytes before each gap, and the index of its text.
    gaps: Vec<(Vec<u8>, usize)>,
    end: Vec<u8>,
    size: usize,
}

impl Template {
    /// Encodes an object whose gaps are written as `${name}`. Protobuf states lengths, so there the
    /// texts of all objects must be as long as those of the `sample`.
    pub fn new(object: &Value, sample: &[(&str, Text)], format: Format) -> Self {
        let mut json = object.to_string();
        let mut markers = Vec::new();
        for ((name, text), letter) in sample.iter().zip('A'..) {
            let marker = format!("@{letter}{}", "~".repeat(text.bytes().len() - 2));
            json = json.replace(&format!("${{{name}}}"), &marker);
            markers.push(marker);
        }
        let encoded = format.encode(&serde_json::from_str(&json).expect("JSON"));
        Self::split(&encoded, &markers)
    }

    fn split(encoded: &[u8], markers: &[String]) -> Self {
        let mut gaps = Vec::new();
        let mut start = 0;
        for at in (0..encoded.len()).filter(|at| encoded[*at] == b'@') {
            let is_here = |marker: &String| encoded[at..].starts_with(marker.as_bytes());
            if let Some(index) = markers.iter().position(is_here) {
                gaps.push((encoded[start..at].to_vec(), index));
                start = at + markers[index].len();
            }
        }
        Self {
            gaps,
            end: encoded[start..].to_vec(),
            size: encoded.len(),
        }
    }

    /// Returns the size of the sample in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Appends the object with these texts, which are in the order of the sample.
    pub fn write(&self, texts: &[(&str, Text)], out: &mut Vec<u8>) {
        for (before, index) in &self.gaps {
            out.extend_from_slice(before);
            out.extend_from_slice(texts[*index].1.bytes());
        }
        out.extend_from_slice(&self.end);
    }
}
