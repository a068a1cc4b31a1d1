//! The table that compares Calico with this project.

use ipam_tests::say;

/// Returns the median of a figure; `None` if a run lacks it.
pub fn median<T>(runs: &[T], figure: impl Fn(&T) -> Option<f64>) -> Option<f64> {
    let mut all: Vec<f64> = runs.iter().map(figure).collect::<Option<_>>()?;
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied()
}

/// Returns the text of a cell.
pub fn cell(number: Option<f64>, decimals: usize) -> String {
    number.map_or("–".into(), |n| format!("{n:.decimals$}"))
}

/// The rows, in Markdown.
#[derive(Default)]
pub struct Comparison(Vec<String>);

impl Comparison {
    /// Adds the medians of a figure in Calico's runs and in ours.
    pub fn row<T>(&mut self, what: &str, runs: [&[T]; 2], figure: impl Fn(&T) -> Option<f64>) {
        let [calico, ours] = runs.map(|runs| median(runs, &figure));
        let ratio = ours
            .zip(calico.filter(|n| *n > 0.0))
            .map(|(ours, calico)| ours / calico);
        let cells = [cell(calico, 1), cell(ours, 1), cell(ratio, 2)].join(" | ");
        let count = runs[0].len();
        let row = format!("| {what} | {count} | {cells} |");
        // A later failure must not lose the figures.
        say(&row);
        self.0.push(row);
    }

    pub fn print(&self) {
        if !self.0.is_empty() {
            say("\n| Median | Runs | Calico | This project | Ratio |\n|---|---|---|---|---|");
            say(self.0.join("\n"));
        }
    }
}
