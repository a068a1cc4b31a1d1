//! Panels and dashboards in the JSON format of Grafana 11 and later.

mod dashboard;
mod format;

use std::collections::{BTreeMap, BTreeSet};

use ipam_metrics::ALL;
use ipam_metrics::further::FURTHER;
use serde_json::{Map, Value, json};

pub use self::dashboard::{Dashboard, Row, Variable};
pub use self::format::Format;
use super::{panel_query, series};

/// Width of a dashboard, in the units of Grafana's grid.
const GRID_WIDTH: u32 = 24;

/// Visualisation of a panel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Look {
    /// Current value of each series.
    Stat,
    /// Lines over time.
    Lines,
    /// Stacked lines over time.
    Stacked,
    /// States over time.
    States,
    /// Table with a row per set of labels and a column per query.
    Table,
}

struct Query {
    /// Legend, or title of the column.
    name: &'static str,
    /// Query in short form.
    short: String,
    /// Format that replaces the format of the panel.
    format: Option<Format>,
}

/// A column of a table that shows a label.
struct LabelColumn {
    label: &'static str,
    title: &'static str,
    format: Option<Format>,
}

/// A link from the values of a label to a dashboard that has a variable of the same name.
#[derive(Clone, Copy)]
struct Link {
    label: &'static str,
    uid: &'static str,
}

impl Link {
    fn json(self, value: &str) -> Value {
        let Self { label, uid } = self;
        let url = format!(
            "/d/{uid}?var-{label}={value}&${{datasource:queryparam}}&${{cluster:queryparam}}&\
             ${{job:queryparam}}&${{__url_time_range}}"
        );
        json!([{ "title": "Open the dashboard", "url": url }])
    }
}

/// A panel.
pub struct Panel {
    title: &'static str,
    look: Look,
    width: u32,
    height: u32,
    format: Format,
    queries: Vec<Query>,
    labels: Vec<LabelColumn>,
    /// Fixed colours, by the first word of the legend.
    series_colors: &'static [(&'static str, &'static str)],
    link: Option<Link>,
    /// Description; empty for the help texts of the metrics.
    about: &'static str,
}

impl Panel {
    /// Creates a panel without queries. The width is in 24ths of the dashboard.
    pub fn new(title: &'static str, look: Look, width: u32, format: Format) -> Self {
        Self {
            title,
            look,
            width,
            height: if look == Look::Stat { 4 } else { 8 },
            format,
            queries: Vec::new(),
            labels: Vec::new(),
            series_colors: &[],
            link: None,
            about: "",
        }
    }

    /// Creates a table without columns.
    pub fn table(title: &'static str, width: u32) -> Self {
        // With a numeric unit, Grafana would reformat labels that look like numbers.
        Self::new(title, Look::Table, width, Format::unit("string"))
    }

    /// Adds a query in short form, with its legend. In a table, a query without a name contributes
    /// only its labels.
    #[must_use]
    pub fn query(mut self, name: &'static str, short: &str) -> Self {
        self.queries.push(Query {
            name,
            short: short.into(),
            format: None,
        });
        self
    }

    /// Adds a column of a table, or a value of a tile, that has its own format.
    #[must_use]
    pub fn value(mut self, name: &'static str, format: Format, short: &str) -> Self {
        self.queries.push(Query {
            name,
            short: short.into(),
            format: Some(format),
        });
        self
    }

    /// Adds a column that shows a label. These columns come before those of the queries.
    #[must_use]
    pub fn label(mut self, title: &'static str, label: &'static str) -> Self {
        self.labels.push(LabelColumn {
            label,
            title,
            format: None,
        });
        self
    }

    /// Adds such a column that has its own format.
    #[must_use]
    pub fn formatted_label(
        mut self,
        title: &'static str,
        format: Format,
        label: &'static str,
    ) -> Self {
        self.labels.push(LabelColumn {
            label,
            title,
            format: Some(format),
        });
        self
    }

    /// Sets the height, in Grafana's units of 38 pixels.
    #[must_use]
    pub fn height(mut self, height: u32) -> Self {
        self.height = height;
        self
    }

    /// Gives a fixed colour to each series whose legend starts with a word. Otherwise the colour of
    /// a series depends on its position.
    #[must_use]
    pub fn series_colors(mut self, colors: &'static [(&'static str, &'static str)]) -> Self {
        self.series_colors = colors;
        self
    }

    /// Sets the description. By default, it consists of the help texts of the metrics.
    #[must_use]
    pub fn about(mut self, text: &'static str) -> Self {
        self.about = text;
        self
    }

    /// Links the values of a label to another dashboard, as its variable of the same name.
    #[must_use]
    pub fn links(mut self, label: &'static str, uid: &'static str) -> Self {
        self.link = Some(Link { label, uid });
        self
    }

    fn description(&self) -> String {
        if !self.about.is_empty() {
            return self.about.into();
        }
        let further = FURTHER.iter().map(|s| (s.name, s.help));
        let help: BTreeMap<_, _> = ALL
            .iter()
            .map(|(name, help, _)| (*name, *help))
            .chain(further)
            .collect();
        let names: BTreeSet<String> = self
            .queries
            .iter()
            .flat_map(|query| series(&panel_query(&query.short)))
            .collect();
        let texts = names
            .iter()
            .filter_map(|name| help.get(name.trim_end_matches("_bucket")).copied());
        texts.collect::<Vec<_>>().join("\n\n")
    }

    fn json(&self, id: usize, x: u32, y: u32) -> Value {
        let kind = match self.look {
            Look::Stat => "stat",
            Look::Lines | Look::Stacked => "timeseries",
            Look::States => "state-timeline",
            Look::Table => "table",
        };
        let mut panel = json!({
            "id": id,
            "title": self.title,
            "description": self.description(),
            "type": kind,
            "datasource": source(),
            "gridPos": { "h": self.height, "w": self.width, "x": x, "y": y },
            "targets": self.targets(),
            "fieldConfig": { "defaults": self.defaults(), "overrides": self.overrides() },
            "options": self.options(),
        });
        if self.look == Look::Table {
            panel["transformations"] = self.transformations();
        }
        panel
    }

    fn targets(&self) -> Vec<Value> {
        let is_instant = matches!(self.look, Look::Stat | Look::Table);
        let format = if self.look == Look::Table {
            "table"
        } else {
            "time_series"
        };
        let target = |(query, id): (&Query, char)| {
            json!({
                "refId": id,
                "expr": panel_query(&query.short),
                "legendFormat": query.name,
                "instant": is_instant,
                "range": !is_instant,
                "format": format,
                "datasource": source(),
            })
        };
        self.queries.iter().zip('A'..).map(target).collect()
    }

    fn defaults(&self) -> Value {
        let mut defaults = Value::from(self.format.options());
        let is_stacked = self.look == Look::Stacked;
        defaults["custom"] = match self.look {
            Look::Lines | Look::Stacked => json!({
                "drawStyle": "line",
                "lineWidth": 1,
                "fillOpacity": if is_stacked { 40 } else { 8 },
                "showPoints": "never",
                "stacking": { "mode": if is_stacked { "normal" } else { "none" }, "group": "A" },
                "thresholdsStyle": {
                    "mode": if self.format.has_thresholds() { "dashed" } else { "off" },
                },
            }),
            Look::States => json!({ "fillOpacity": 70, "lineWidth": 0 }),
            Look::Table => json!({ "align": "auto", "inspect": false }),
            Look::Stat => json!({}),
        };
        defaults["color"]["mode"] = match self.look {
            Look::Stat | Look::Table => "thresholds".into(),
            Look::Lines | Look::Stacked | Look::States => "palette-classic".into(),
        };
        if let Some(link) = self.link
            && self.look != Look::Table
        {
            defaults["links"] = link.json(&format!("${{__field.labels.{}}}", link.label));
        }
        defaults
    }

    fn overrides(&self) -> Vec<Value> {
        let mut all = Vec::new();
        let of_queries = self.queries.iter().map(|query| (query.name, &query.format));
        let of_labels = self
            .labels
            .iter()
            .map(|column| (column.title, &column.format));
        for (name, format) in of_queries.chain(of_labels) {
            let Some(format) = format else {
                continue;
            };
            let mut options = Value::from(format.options());
            if self.look == Look::Table {
                options["custom.cellOptions"] = json!({ "type": "color-text" });
            }
            all.push(field_override("byName", name, &options));
        }
        for column in &self.labels {
            if let Some(link) = self.link
                && link.label == column.label
            {
                let options = json!({ "links": link.json("${__value.raw}") });
                all.push(field_override("byName", column.title, &options));
            }
        }
        for (word, color) in self.series_colors {
            // With `compatibility: 251a9ad`, label values have underscores instead of hyphens.
            let pattern = format!("/^{}( |$)/", word.replace('-', "[-_]"));
            let options = json!({ "color": { "mode": "fixed", "fixedColor": color } });
            all.push(field_override("byRegexp", &pattern, &options));
        }
        all
    }

    fn options(&self) -> Value {
        match self.look {
            Look::Stat => {
                // In the mode `auto`, Grafana hides the name of a single value.
                let has_names = self.queries.iter().any(|query| !query.name.is_empty());
                json!({
                    "reduceOptions": { "calcs": ["lastNotNull"] },
                    "colorMode": "value",
                    "textMode": if has_names { "value_and_name" } else { "value" },
                    "graphMode": "none",
                    "justifyMode": "auto",
                    "orientation": "auto",
                    "wideLayout": true,
                    "showPercentChange": false,
                    "percentChangeColorMode": "standard",
                })
            }
            Look::Lines | Look::Stacked => json!({
                // Only three rows of the legend are visible, and most series are 0.
                "legend": {
                    "showLegend": true,
                    "displayMode": "table",
                    "placement": "bottom",
                    "calcs": ["lastNotNull", "max"],
                    "sortBy": "Max",
                    "sortDesc": true,
                },
                "tooltip": { "mode": "multi", "sort": "desc" },
            }),
            Look::States => json!({
                "mergeValues": true,
                "showValue": "auto",
                "rowHeight": 0.9,
                "tooltip": { "mode": "single", "sort": "none" },
                "legend": {
                    "showLegend": true,
                    "displayMode": "list",
                    "placement": "bottom",
                    "calcs": [],
                },
            }),
            Look::Table => json!({ "cellHeight": "sm", "showHeader": true, "frameIndex": 0 }),
        }
    }

    /// Merges the results of the queries into one table, and orders and renames its columns.
    fn transformations(&self) -> Value {
        let mut columns = Vec::new();
        for column in &self.labels {
            columns.push((column.label.to_owned(), column.title));
        }
        for (query, id) in self.queries.iter().zip('A'..) {
            let field = if self.queries.len() == 1 {
                "Value".into()
            } else {
                format!("Value #{id}")
            };
            columns.push((field, query.name));
        }
        let mut hidden = json!({ "Time": true });
        let mut order = Map::new();
        let mut titles = Map::new();
        for (index, (field, title)) in columns.into_iter().enumerate() {
            if title.is_empty() {
                hidden[field] = true.into();
            } else {
                order.insert(field.clone(), index.into());
                titles.insert(field, title.into());
            }
        }
        let organize =
            json!({ "excludeByName": hidden, "indexByName": order, "renameByName": titles });
        json!([{ "id": "merge", "options": {} }, { "id": "organize", "options": organize }])
    }
}

/// Returns an override that sets these options for the fields that a matcher selects.
fn field_override(matcher: &str, pattern: &str, options: &Value) -> Value {
    let properties: Vec<Value> = options
        .as_object()
        .into_iter()
        .flatten()
        .map(|(id, value)| json!({ "id": id, "value": value }))
        .collect();
    json!({ "matcher": { "id": matcher, "options": pattern }, "properties": properties })
}

fn source() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}
