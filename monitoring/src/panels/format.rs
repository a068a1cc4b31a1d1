//! How a panel turns a number into text and colour.

use serde_json::{Map, Value, json};

/// Colour of ordinary text in the viewer's theme.
const NEUTRAL: &str = "text";
const DAY: f64 = 86_400.0;
/// End of a range without an upper limit. Grafana 10 and 11 compare `null` as 0, so that the range
/// would match nothing.
const OPEN_END: f64 = 1e300;

/// The unit, colours and replacement texts of the values of a panel, series or column.
#[derive(Clone, Debug)]
pub struct Format {
    unit: &'static str,
    decimals: Option<u8>,
    /// Colours, each with the value from which it applies.
    colors: Vec<(&'static str, f64)>,
    /// Texts that replace numbers, as Grafana's value mappings.
    mappings: Vec<Value>,
}

impl Format {
    /// Creates a format with one of Grafana's units, such as `bytes`.
    pub fn unit(unit: &'static str) -> Self {
        Self {
            unit,
            decimals: None,
            colors: Vec::new(),
            mappings: Vec::new(),
        }
    }

    /// Creates the format of a whole number. The 25 digits of an IPv6 pool fit no tile or column.
    pub fn count() -> Self {
        Self::unit("locale")
            .decimals(0)
            .text_from(1e9, "> 1 billion")
    }

    /// Creates the format of a share between 0 and 1.
    pub fn percent() -> Self {
        Self::unit("percentunit").decimals(1)
    }

    /// Creates the format of a duration in seconds.
    pub fn seconds() -> Self {
        Self::unit("s").decimals(1)
    }

    /// Creates the format of the time in seconds until something runs out.
    pub fn time_left() -> Self {
        Self::seconds()
            .text_from(365.0 * DAY, "> 1 year")
            .color_from(0.0, "red")
            .color_from(DAY, "yellow")
            .color_from(7.0 * DAY, NEUTRAL)
    }

    /// Creates a format with a word and a colour for each of the values 0, 1 and so on.
    pub fn states(states: &[(&'static str, &'static str)]) -> Self {
        let mut options = Map::new();
        for (value, (word, color)) in states.iter().enumerate() {
            let result = json!({ "text": word, "color": color, "index": value });
            options.insert(value.to_string(), result);
        }
        Self {
            mappings: vec![json!({ "type": "value", "options": options })],
            ..Self::unit("none")
        }
    }

    /// Creates the format of a label, with a colour for some of its values.
    pub fn words(colors: &[(&'static str, &'static str)]) -> Self {
        let mut options = Map::new();
        for (index, (word, color)) in colors.iter().enumerate() {
            options.insert((*word).into(), json!({ "color": color, "index": index }));
        }
        Self {
            mappings: vec![json!({ "type": "value", "options": options })],
            ..Self::unit("string")
        }
    }

    /// Creates the format of a gauge that is 0 or 1.
    pub fn yes_or_no() -> Self {
        Self::states(&[("no", NEUTRAL), ("yes", NEUTRAL)])
    }

    /// Sets the number of decimal places.
    #[must_use]
    pub fn decimals(mut self, decimals: u8) -> Self {
        self.decimals = Some(decimals);
        self
    }

    /// Sets the colour of the values from `from` upwards. Add colours in ascending order.
    #[must_use]
    pub fn color_from(mut self, from: f64, color: &'static str) -> Self {
        self.colors.push((color, from));
        self
    }

    /// Makes values green, yellow from `yellow`, and red from `red`.
    #[must_use]
    pub fn thresholds(self, yellow: f64, red: f64) -> Self {
        self.color_from(0.0, "green")
            .color_from(yellow, "yellow")
            .color_from(red, "red")
    }

    /// Makes 0 green, and any other count red.
    #[must_use]
    pub fn red_unless_zero(self) -> Self {
        self.color_from(0.0, "green").color_from(1.0, "red")
    }

    /// Makes 0 red, and any other count green.
    #[must_use]
    pub fn red_at_zero(self) -> Self {
        self.color_from(0.0, "red").color_from(1.0, "green")
    }

    /// Replaces one value by a text.
    #[must_use]
    pub fn text_at(mut self, value: i32, text: &str) -> Self {
        let options = json!({ value.to_string(): { "text": text } });
        self.mappings
            .push(json!({ "type": "value", "options": options }));
        self
    }

    fn text_from(mut self, from: f64, text: &str) -> Self {
        let options = json!({ "from": from, "to": OPEN_END, "result": { "text": text } });
        self.mappings
            .push(json!({ "type": "range", "options": options }));
        self
    }

    pub(super) fn has_thresholds(&self) -> bool {
        !self.colors.is_empty()
    }

    /// Returns the options of a field in Grafana, by name.
    pub(super) fn options(&self) -> Map<String, Value> {
        // "No data" gets the first colour, and must not look healthy.
        let mut steps = vec![json!({ "color": NEUTRAL, "value": null })];
        for (color, from) in &self.colors {
            steps.push(json!({ "color": color, "value": from }));
        }
        let mut options = Map::new();
        options.insert("unit".into(), self.unit.into());
        options.insert("mappings".into(), self.mappings.clone().into());
        let thresholds = json!({ "mode": "absolute", "steps": steps });
        options.insert("thresholds".into(), thresholds);
        if let Some(decimals) = self.decimals {
            options.insert("decimals".into(), decimals.into());
        }
        options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_range_has_a_numeric_end_beyond_the_largest_pool() {
        let options = Format::count().options();
        let range = &options["mappings"][0]["options"];
        assert_eq!(range["result"]["text"], "> 1 billion");
        let end = range["to"].as_f64().expect("a number");
        assert!(end > 2f64.powi(128), "{end}");
    }
}
