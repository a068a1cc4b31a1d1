#!/usr/bin/env node
// Reports the text and colours that the panels of a dashboard display for the data of a Prometheus.
//
//   NODE_PATH=$(tests/tools/install --npm tests/rigs/panels) tests/rigs/panels/display.js URL
//
// Each line of the input is a request in JSON, and is answered by one line of JSON:
//
//   {"file": "ipam-pool.json", "seconds": 900, "scrapeSeconds": 30, "variables": {"ippool": "a"}}
//   [{"section": "Growth", "title": "Utilization", "rows": [["actual", "1.2%", "1.5%"]]}]
//
// Grafana's library applies transformations, overrides, units, mappings, thresholds and reducers.
// This file selects what each kind of panel shows, and datasource.js replaces Grafana's data source.

const fs = require("node:fs");
const readline = require("node:readline");
const { queryFrames, resolveVariables } = require("./datasource.js");
const grafana = require("./grafana.js");

const theme = grafana.createTheme();

// The colours that a test can name. The colour of ordinary text is not reported.
const { asHexString } = grafana.colorManipulator;
const COLOR_NAMES = new Map([[asHexString(theme.colors.text.primary), null]]);
for (const hue of theme.visualization.hues) {
  for (const shade of hue.shades) {
    COLOR_NAMES.set(shade.color.toLowerCase(), shade.name);
  }
}

// Grafana's server registers these options for its panels. Overrides of other options are ignored,
// so `configuredFrames` rejects them.
const OPTIONS = [
  "unit",
  "decimals",
  "mappings",
  "thresholds",
  "color",
  "links",
  "custom.cellOptions",
];
const optionRegistry = new grafana.FieldConfigOptionsRegistry(() =>
  OPTIONS.map((id) => ({
    id,
    name: id,
    path: id.replace("custom.", ""),
    isCustom: id.startsWith("custom."),
    process: (value) => value,
    shouldApply: () => true,
  })),
);

function withColor(text, color) {
  const hex = color && asHexString(color).toLowerCase();
  const name = COLOR_NAMES.has(hex) ? COLOR_NAMES.get(hex) : hex;
  return text && name ? `${text} (${name})` : text;
}

function plain(value) {
  return grafana.formattedValueToString(value);
}

function colored(value) {
  return withColor(plain(value), value.color);
}

// Returns a row for each value of a tile: its name, if that is shown, and its text.
function statRows(panel, frames) {
  const { reduceOptions, colorMode, textMode } = panel.options;
  const values = grafana.getFieldDisplayValues({
    data: frames,
    fieldConfig: panel.fieldConfig,
    reduceOptions,
    theme,
    replaceVariables: (text) => text,
  });
  const showsNames = textMode === "value_and_name" || (textMode === "auto" && values.length > 1);
  return values.map(({ display }) => {
    const text = colorMode === "none" ? plain(display) : colored(display);
    return showsNames && display.title ? [display.title, text] : [text];
  });
}

// Returns the header and the rows of a table.
function tableRows(panel, frames) {
  if (frames.length > 1) {
    throw new Error(`${panel.title}: the results were not merged into one table`);
  }
  const [frame] = frames;
  const rows = [frame.fields.map((field) => grafana.getFieldDisplayName(field, frame, frames))];
  for (let index = 0; index < frame.length; index++) {
    const cells = frame.fields.map((field) => {
      const value = field.display(field.values[index]);
      return field.config.custom?.cellOptions?.type === "color-text"
        ? colored(value)
        : plain(value);
    });
    rows.push(cells);
  }
  return rows;
}

function seriesOf(frames) {
  return frames.map((frame) => {
    const field = frame.fields[1];
    return { field, name: grafana.getFieldDisplayName(field, frame, frames) };
  });
}

// Returns the rows of a graph's legend: the name with its colour, if that is fixed, and the figures.
function legendRows(panel, frames) {
  const { calcs, sortBy, sortDesc } = panel.options.legend;
  const entries = seriesOf(frames).map((series) => ({
    ...series,
    figures: grafana.reduceField({ field: series.field, reducers: calcs }),
  }));
  const key = calcs.find((calc) => grafana.fieldReducers.get(calc).name === sortBy);
  if (key) {
    entries.sort((a, b) => (sortDesc ? -1 : 1) * (a.figures[key] - b.figures[key]));
  }
  return entries.map(({ field, name, figures }) => {
    const isFixed = field.config.color?.mode === "fixed";
    const color = isFixed ? grafana.getFieldSeriesColor(field, theme).color : null;
    return [withColor(name, color), ...calcs.map((calc) => plain(field.display(figures[calc])))];
  });
}

// Returns a row for each series of a timeline: its name, and its states in order.
function timelineRows(_panel, frames) {
  return seriesOf(frames).map(({ field, name }) => {
    const states = field.values.map((value) => colored(field.display(value)));
    return [name, ...states.filter((state, index) => state !== states[index - 1])];
  });
}

const ROWS_BY_TYPE = {
  stat: statRows,
  table: tableRows,
  timeseries: legendRows,
  "state-timeline": timelineRows,
};

// Returns the data of a panel after its transformations and overrides.
async function configuredFrames(panel, view) {
  for (const { id } of panel.fieldConfig.overrides.flatMap((override) => override.properties)) {
    if (!OPTIONS.includes(id)) {
      throw new Error(`${panel.title}: add ${id} to OPTIONS`);
    }
  }
  const frames = await queryFrames(panel, view);
  const transformed = await new Promise((next, error) => {
    grafana.transformDataFrame(panel.transformations ?? [], frames).subscribe({ next, error });
  });
  return grafana.applyFieldOverrides({
    data: transformed,
    fieldConfig: panel.fieldConfig,
    fieldConfigRegistry: optionRegistry,
    theme,
    replaceVariables: (text) => text,
  });
}

// JSON has no infinity, so Grafana stores the first threshold as null and restores it on loading.
function restoreThresholds(key, value) {
  return key === "steps"
    ? value.map((step) => ({ ...step, value: step.value ?? -Infinity }))
    : value;
}

async function display(url, request) {
  const dashboard = JSON.parse(fs.readFileSync(request.file, "utf8"), restoreThresholds);
  const to = Date.now() / 1000;
  const view = { url, from: to - request.seconds, to, scrapeSeconds: request.scrapeSeconds };
  view.variables = await resolveVariables(dashboard, request.variables, view);
  const shown = [];
  let section = "";
  for (const panel of dashboard.panels.flatMap((item) => [item, ...(item.panels ?? [])])) {
    if (panel.type === "row") {
      section = panel.title;
      continue;
    }
    const frames = await configuredFrames(panel, view);
    // A tile computes its own text and colour for missing data.
    const isEmpty = frames.length === 0 && panel.type !== "stat";
    const rows = isEmpty ? [["No data"]] : ROWS_BY_TYPE[panel.type](panel, frames);
    shown.push({ section, title: panel.title, rows });
  }
  return shown;
}

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const shown = await display(process.argv[2], JSON.parse(line));
    process.stdout.write(`${JSON.stringify(shown)}\n`);
  }
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
