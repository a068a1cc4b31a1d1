//! Panels and dashboards in the JSON format of Grafana 11 and later.

use std::collections::{BTreeMap, BTreeSet};

use ipam_metrics::ALL;
use ipam_metrics::further::FURTHER;
use serde_json::{Value, json};

use super::{PANEL_SELECTOR, panel_query, series};

/// Visualisation of a panel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Look {
    /// Last value of each series.
    Stat,
    /// Lines over time.
    Lines,
    /// Stacked lines over time.
    Stacked,
    /// States over time; 1 means yes.
    States,
    /// Table with a row per set of labels and a column per query.
    Table,
}

/// A panel.
pub struct Panel {
    title: &'static str,
    look: Look,
    unit: &'static str,
    width: u32,
    /// Legend or column title, and query in short form.
    queries: Vec<(&'static str, String)>,
    /// Colours, each with the value from which it applies.
    colors: Vec<(&'static str, f64)>,
    /// Words for the values 0, 1 and so on.
    words: Vec<&'static str>,
    link: Option<(&'static str, &'static str)>,
    /// Description; empty for the help texts of the metrics.
    about: &'static str,
}

impl Panel {
    /// Creates a panel; the width is in 24ths of the dashboard.
    pub fn new(
        title: &'static str,
        look: Look,
        unit: &'static str,
        width: u32,
        queries: &[(&'static str, &str)],
    ) -> Self {
        let queries = queries
            .iter()
            .map(|(legend, q)| (*legend, (*q).to_owned()))
            .collect();
        Self {
            title,
            look,
            unit,
            width,
            queries,
            colors: Vec::new(),
            words: Vec::new(),
            link: None,
            about: "",
        }
    }

    /// Sets the values from which the panel is yellow and red.
    #[must_use]
    pub fn thresholds(mut self, yellow: f64, red: f64) -> Self {
        self.colors = vec![("green", 0.0), ("yellow", yellow), ("red", red)];
        self
    }

    /// Makes the panel red if nothing is left.
    #[must_use]
    pub fn red_at_zero(mut self) -> Self {
        self.colors = vec![("red", 0.0), ("green", 1.0)];
        self
    }

    /// Sets a word and a colour for each of the values 0, 1 and so on.
    #[must_use]
    pub fn states(mut self, states: &[(&'static str, &'static str)]) -> Self {
        for (value, (word, color)) in (0..).zip(states) {
            self.words.push(word);
            self.colors.push((color, f64::from(value)));
        }
        self
    }

    /// Sets the description. By default, it consists of the help texts of the metrics.
    #[must_use]
    pub fn about(mut self, text: &'static str) -> Self {
        self.about = text;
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
            .flat_map(|(_, query)| series(&panel_query(query)))
            .collect();
        let texts = names
            .iter()
            .filter_map(|name| help.get(name.trim_end_matches("_bucket")).copied());
        texts.collect::<Vec<_>>().join("\n\n")
    }

    /// Links the values of a label to another dashboard, as its variable of the same name.
    #[must_use]
    pub fn leads(mut self, column: &'static str, uid: &'static str) -> Self {
        self.link = Some((column, uid));
        self
    }

    fn json(&self, id: usize, x: u32, y: u32) -> Value {
        let kind = match self.look {
            Look::Stat => "stat",
            Look::Lines | Look::Stacked => "timeseries",
            Look::States => "state-timeline",
            Look::Table => "table",
        };
        let now = matches!(self.look, Look::Stat | Look::Table);
        let target = |(i, (legend, query)): (usize, &(&str, String))| {
            let ref_id = char::from(b'A' + i as u8).to_string();
            let format = if self.look == Look::Table {
                "table"
            } else {
                "time_series"
            };
            json!({
                "refId": ref_id, "expr": panel_query(query), "legendFormat": legend,
                    "instant": now, "range": !now, "format": format,
                "datasource": source(),
            })
        };
        let mut panel = json!({
            "id": id, "title": self.title, "description": self.description(), "type": kind, "datasource": source(),
            "gridPos": { "h": self.height(), "w": self.width, "x": x, "y": y },
            "targets": self.queries.iter().enumerate().map(target).collect::<Vec<_>>(),
            "fieldConfig": { "defaults": self.defaults(), "overrides": self.overrides() },
            "options": self.options(),
        });
        if self.look == Look::Table {
            panel["transformations"] = self.columns();
        }
        panel
    }

    fn has_colors(&self) -> bool {
        !self.colors.is_empty()
    }

    fn height(&self) -> u32 {
        match self.look {
            Look::Stat => 4,
            // Such a table describes a pool or the replicas, in few rows.
            Look::Table if self.width == 24 && self.queries.len() == 1 => 5,
            _ => 8,
        }
    }

    fn defaults(&self) -> Value {
        // "No data" gets the first colour, and must not look fine.
        let mut steps = vec![json!({ "color": "text", "value": null })];
        for (color, from) in &self.colors {
            steps.push(json!({ "color": color, "value": from }));
        }
        let stacking = if self.look == Look::Stacked {
            "normal"
        } else {
            "none"
        };
        let mappings = match self.look {
            Look::States => json!([{ "type": "value", "options": {
                "0": { "text": "no", "color": "#6b7280", "index": 0 }, "1": { "text": "yes",
                    "color": "#2f6fb2", "index": 1 } } }]),
            _ if self.words.is_empty() => json!([]),
            _ => {
                let word = |(value, word): (usize, _)| (value.to_string(), json!({ "text": word }));
                let words = Value::from_iter(self.words.iter().enumerate().map(word));
                json!([{ "type": "value", "options": words }])
            }
        };
        let custom = match self.look {
            Look::Lines | Look::Stacked => json!({
                "drawStyle": "line", "lineWidth": 1,
                    "fillOpacity": if self.look == Look::Stacked { 40 } else { 8 },
                    "showPoints": "never",
                "stacking": { "mode": stacking, "group": "A" }, "thresholdsStyle": {
                    "mode": if self.has_colors() { "dashed" } else { "off" } },
            }),
            Look::States => json!({ "fillOpacity": 70, "lineWidth": 0 }),
            Look::Table => json!({ "align": "auto", "inspect": false }),
            Look::Stat => json!({}),
        };
        let color = if self.look == Look::Stat || self.has_colors() {
            "thresholds"
        } else {
            "palette-classic"
        };
        let links = match (self.look, self.link) {
            (Look::Table, _) | (_, None) => json!([]),
            (_, Some(link)) => open(link, &format!("${{__field.labels.{}}}", link.0)),
        };
        json!({
            "unit": self.unit, "links": links, "mappings": mappings, "custom": custom, "color": { "mode": if self.look == Look::Lines { "palette-classic" } else { color } },
            "thresholds": { "mode": "absolute", "steps": steps },
        })
    }

    fn overrides(&self) -> Value {
        let mut all = Vec::new();
        if let Some(link) = self.link.filter(|_| self.look == Look::Table) {
            all.push(json!({
                "matcher": { "id": "byName", "options": link.0 },
                "properties": [{ "id": "links", "value": open(link, "${__value.raw}") }],
            }));
        }
        if self.look == Look::Table {
            let column = |(title, unit, steps): (&str, &str, Value)| {
                json!({ "matcher": { "id": "byName", "options": title }, "properties": [
                    { "id": "unit", "value": unit },
                    { "id": "thresholds", "value": { "mode": "absolute", "steps": steps } },
                    // Otherwise the column inherits one fixed colour, whatever its thresholds.
                    { "id": "color", "value": { "mode": "thresholds" } },
                    { "id": "custom.cellOptions", "value": { "type": "color-text" } },
                ] })
            };
            let fill = json!([{ "color": "text", "value": null },
                { "color": "yellow", "value": 0.8 }, { "color": "red", "value": 0.9 }]);
            let days = json!([{ "color": "red", "value": null }, { "color": "yellow", "value": 1 },
                { "color": "text", "value": 7 }]);
            all.extend(
                [
                    ("Fill", "percentunit", fill),
                    ("Time until full", "d", days),
                ]
                .map(column),
            );
        }
        Value::Array(all)
    }

    fn options(&self) -> Value {
        match self.look {
            Look::Stat => {
                json!({ "reduceOptions": { "calcs": ["lastNotNull"] },
                    "colorMode": if self.has_colors() { "value" } else { "none" },
                    "textMode": "auto", "graphMode": "none", "justifyMode": "auto",
                    "orientation": "auto", "wideLayout": true,
                    "showPercentChange": false, "percentChangeColorMode": "standard" })
            }
            Look::Lines | Look::Stacked => {
                json!({ "legend": { "showLegend": true, "displayMode": "table", "placement": "bottom",
                    "calcs": ["lastNotNull", "max"] }, "tooltip": { "mode": "multi",
                    "sort": "desc" } })
            }
            Look::States => {
                json!({ "mergeValues": true, "showValue": "never", "rowHeight": 0.9,
                    "tooltip": { "mode": "single", "sort": "none" },
                    "legend": { "showLegend": true, "displayMode": "list", "placement": "bottom",
                        "calcs": [] } })
            }
            Look::Table => json!({ "cellHeight": "sm", "showHeader": true, "frameIndex": 0 }),
        }
    }

    /// Renames the columns, which Grafana calls `Value #A` and so on. A column without a title is
    /// hidden.
    fn columns(&self) -> Value {
        let names: serde_json::Map<String, Value> = self
            .queries
            .iter()
            .enumerate()
            .filter(|(_, (title, _))| !title.is_empty())
            .map(|(i, (title, _))| {
                (
                    if self.queries.len() == 1 {
                        "Value".into()
                    } else {
                        format!("Value #{}", char::from(b'A' + i as u8))
                    },
                    (*title).into(),
                )
            })
            .collect();
        let mut hidden = json!({ "Time": true });
        if names.is_empty() {
            hidden["Value"] = true.into();
        }
        json!([
            { "id": "merge", "options": {} },
            { "id": "organize", "options": { "excludeByName": hidden, "renameByName": names } },
        ])
    }
}

/// Returns a link to another dashboard with the given value of its variable.
fn open((variable, uid): (&str, &str), value: &str) -> Value {
    let url = format!(
        "/d/{uid}?var-{variable}={value}&${{datasource:queryparam}}&${{cluster:queryparam}}&\
         ${{job:queryparam}}&${{__url_time_range}}"
    );
    json!([{ "title": "Open the dashboard", "url": url }])
}

fn source() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

/// A dashboard.
pub struct Dashboard {
    /// Unique id, which is part of the URL.
    pub uid: &'static str,
    /// Title.
    pub title: &'static str,
    /// Additional variable, and the series that has it as a label.
    pub variable: Option<(&'static str, &'static str)>,
    /// Rows: title and panels.
    pub rows: Vec<(&'static str, Vec<Panel>)>,
}

impl Dashboard {
    /// Returns the dashboard as JSON for Grafana.
    pub fn json(&self) -> Value {
        let mut panels = Vec::new();
        let mut y = 0;
        let mut id = 0;
        let mut next = || {
            id += 1;
            id
        };
        for (title, row) in &self.rows {
            panels.push(
                json!({ "id": next(), "type": "row", "title": title, "collapsed": false,
                "gridPos": { "h": 1, "w": 24, "x": 0, "y": y }, "panels": [] }),
            );
            y += 1;
            let mut x = 0;
            let mut height = 0;
            for panel in row {
                if x + panel.width > 24 {
                    x = 0;
                    y += height;
                    height = 0;
                }
                panels.push(panel.json(next(), x, y));
                x += panel.width;
                height = height.max(panel.height());
            }
            y += height;
        }
        json!({
            "uid": self.uid, "title": self.title, "tags": ["ipam"], "schemaVersion": 39,
                "version": 1, "editable": false, "graphTooltip": 1,
            "refresh": "1m", "time": { "from": "now-24h", "to": "now" }, "timezone": "browser",
            "templating": { "list": self.variables() },
            "annotations": { "list": [
                marked("Leader",
                    "ipam_operator_leader{$sel} - \
                     (ipam_operator_leader{$sel} offset 2m or 0 * ipam_operator_leader{$sel}) > 0",
                    "blue"),
                marked("Mode", "changes((M(ipam_operator_mode{mode=\"enforce\"}))[5m:1m]) > 0",
                    "orange"),
            ] },
            "links": [{ "type": "dashboards", "title": "IPAM", "tags": ["ipam"],
                "icon": "external link", "tooltip": "",
                "asDropdown": false, "includeVars": true, "keepTime": true, "targetBlank": false }],
            "panels": panels,
        })
    }

    fn variables(&self) -> Vec<Value> {
        let query = |name: &str, query: String, all: Option<&str>| {
            let mut v = json!({
                "name": name, "type": "query", "datasource": source(), "query": { "query": query,
                    "refId": name }, "definition": query, "refresh": 2, "sort": 1,
                "includeAll": all.is_some(), "multi": all.is_some(),
            });
            if let Some(all) = all {
                v["allValue"] = all.into();
                v["current"] = json!({ "text": ["All"], "value": ["$__all"] });
            }
            v
        };
        let mut all = vec![
            json!({ "name": "datasource", "type": "datasource", "query": "prometheus",
                "label": "Data source" }),
            query(
                "cluster",
                "label_values(ipam_operator_build_info, cluster)".into(),
                None,
            ),
            query(
                "job",
                "label_values(ipam_operator_build_info{cluster=\"$cluster\"}, job)".into(),
                None,
            ),
        ];
        if let Some((name, series)) = self.variable {
            all.push(query(
                name,
                format!("label_values({series}{{{PANEL_SELECTOR}}}, {name})"),
                Some(".+"),
            ));
        }
        all
    }
}

fn marked(name: &str, query: &str, color: &str) -> Value {
    json!({ "name": name, "datasource": source(), "enable": true, "expr": panel_query(query),
        "iconColor": color, "titleFormat": name, "step": "60s" })
}
