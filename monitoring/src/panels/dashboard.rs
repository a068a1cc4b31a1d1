//! A dashboard: its variables, its annotations, and the positions of its panels.

use serde_json::{Value, json};

use super::{GRID_WIDTH, Panel, source};
use crate::{PANEL_SELECTOR, panel_query};

/// A dashboard.
pub struct Dashboard {
    /// Unique id, which is part of the URL.
    pub uid: &'static str,
    /// Title.
    pub title: &'static str,
    /// Variable in addition to the data source, the cluster and the job.
    pub variable: Option<Variable>,
    /// Rows, from top to bottom.
    pub rows: Vec<Row>,
}

/// A variable that selects values of a label.
pub struct Variable {
    /// Name of the variable and of the label.
    pub name: &'static str,
    /// A metric that has the label.
    pub series: &'static str,
    /// Whether several values can be selected. The dashboard then opens with all of them.
    pub allows_all: bool,
}

/// Panels under a heading.
pub struct Row {
    title: &'static str,
    panels: Vec<Panel>,
    is_collapsed: bool,
}

impl Row {
    /// Creates a row that is open when the dashboard loads.
    pub fn open(title: &'static str, panels: Vec<Panel>) -> Self {
        Self {
            title,
            panels,
            is_collapsed: false,
        }
    }

    /// Creates a row that opens on a click, for panels that only a maintainer reads.
    pub fn collapsed(title: &'static str, panels: Vec<Panel>) -> Self {
        Self {
            is_collapsed: true,
            ..Self::open(title, panels)
        }
    }
}

impl Dashboard {
    /// Returns the dashboard as JSON for Grafana.
    pub fn json(&self) -> Value {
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
            "panels": self.panels(),
        })
    }

    /// Returns the rows and panels with their ids and positions.
    fn panels(&self) -> Vec<Value> {
        let mut all = Vec::new();
        let mut id = 0;
        let mut y = 0;
        for row in &self.rows {
            id += 1;
            let mut heading = json!({
                "id": id,
                "type": "row",
                "title": row.title,
                "collapsed": row.is_collapsed,
                "gridPos": { "h": 1, "w": GRID_WIDTH, "x": 0, "y": y },
                "panels": [],
            });
            y += 1;
            let mut panels = Vec::new();
            let mut x = 0;
            let mut line_height = 0;
            for panel in &row.panels {
                if x + panel.width > GRID_WIDTH {
                    x = 0;
                    y += line_height;
                    line_height = 0;
                }
                id += 1;
                panels.push(panel.json(id, x, y));
                x += panel.width;
                line_height = line_height.max(panel.height);
            }
            y += line_height;
            // Grafana keeps the panels of a collapsed row inside the row.
            if row.is_collapsed {
                heading["panels"] = panels.into();
                all.push(heading);
            } else {
                all.push(heading);
                all.extend(panels);
            }
        }
        all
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
        if let Some(variable) = &self.variable {
            let Variable { name, series, .. } = variable;
            all.push(query(
                name,
                format!("label_values({series}{{{PANEL_SELECTOR}}}, {name})"),
                variable.allows_all.then_some(".+"),
            ));
        }
        all
    }
}

fn marked(name: &str, query: &str, color: &str) -> Value {
    json!({ "name": name, "datasource": source(), "enable": true, "expr": panel_query(query),
        "iconColor": color, "titleFormat": name, "step": "60s" })
}
