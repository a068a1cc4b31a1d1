// Queries Prometheus, and converts its answers into Grafana's data frames.
//
// Grafana's own data source is under the AGPL, so this file replaces it. It has not been compared
// with a running Grafana.

const grafana = require("./grafana.js");

// Width of a unit of the dashboard's grid on a screen of 1,440 pixels.
const PIXELS_PER_UNIT = 58;

async function get(view, path, parameters) {
  const response = await fetch(`${view.url}/api/v1/${path}?${new URLSearchParams(parameters)}`);
  const body = await response.json();
  if (!response.ok) {
    throw new Error(`${body.error}: ${JSON.stringify(parameters)}`);
  }
  return body.data;
}

function interpolate(text, variables) {
  return text.replace(/\$([a-z_]+)/g, (reference, name) => variables[name] ?? reference);
}

// Returns the value of each variable: the chosen one, or else "All", or else the first one offered.
async function resolveVariables(dashboard, chosen, view) {
  const variables = { ...chosen };
  for (const variable of dashboard.templating.list) {
    if (variable.type !== "query" || variable.name in variables) {
      continue;
    }
    const { series, label } = /^label_values\((?<series>.+), (?<label>\w+)\)$/.exec(
      interpolate(variable.definition, variables),
    ).groups;
    const offered = await get(view, `label/${label}/values`, { "match[]": series });
    variables[variable.name] = variable.includeAll ? variable.allValue : (offered[0] ?? "");
  }
  return variables;
}

// Returns the seconds between two points of a graph.
function stepOf(panel, view) {
  const range = { from: grafana.dateTime(view.from * 1000), to: grafana.dateTime(view.to * 1000) };
  const pixels = panel.gridPos.w * PIXELS_PER_UNIT;
  return (
    grafana.rangeUtil.calculateInterval(range, pixels, `${view.scrapeSeconds}s`).intervalMs / 1000
  );
}

// Returns the series of a query, each with its labels and its points.
async function evaluate(panel, target, view) {
  const step = stepOf(panel, view);
  const rateInterval = Math.max(step + view.scrapeSeconds, 4 * view.scrapeSeconds);
  const query = interpolate(target.expr, {
    ...view.variables,
    __rate_interval: `${rateInterval}s`,
  });
  const aligned = (time) => Math.floor(time / step) * step;
  const data = target.instant
    ? await get(view, "query", { query, time: view.to })
    : await get(view, "query_range", {
        query,
        start: aligned(view.from),
        end: aligned(view.to),
        step,
      });
  return data.result.map((series) => {
    const points = series.values ?? [series.value];
    return {
      labels: series.metric,
      times: points.map(([time]) => time * 1000),
      values: points.map(([, value]) => Number(value.replace("Inf", "Infinity"))),
    };
  });
}

// Returns a frame with a column for each label and a row for each series.
function tableFrame(panel, target, allSeries) {
  const column = (name, type, cellOf) => ({ name, type, values: allSeries.map(cellOf) });
  const labels = [...new Set(allSeries.flatMap((series) => Object.keys(series.labels)))].sort();
  const valueName = panel.targets.length === 1 ? "Value" : `Value #${target.refId}`;
  return grafana.createDataFrame({
    refId: target.refId,
    fields: [
      column("Time", "time", (series) => series.times[0]),
      ...labels.map((label) => column(label, "string", (series) => series.labels[label] ?? "")),
      column(valueName, "number", (series) => series.values[0]),
    ],
  });
}

function seriesFrame(target, { labels, times, values }) {
  const legend = target.legendFormat.replace(/\{\{(\w+)\}\}/g, (_, label) => labels[label] ?? "");
  return grafana.createDataFrame({
    refId: target.refId,
    fields: [
      { name: "Time", type: "time", values: times },
      { name: "Value", type: "number", values, labels, config: { displayNameFromDS: legend } },
    ],
  });
}

// Returns the frames of all queries of a panel. A query without a result has none.
async function queryFrames(panel, view) {
  const frames = [];
  for (const target of panel.targets) {
    const allSeries = await evaluate(panel, target, view);
    if (target.format !== "table") {
      frames.push(...allSeries.map((series) => seriesFrame(target, series)));
    } else if (allSeries.length > 0) {
      frames.push(tableFrame(panel, target, allSeries));
    }
  }
  return frames;
}

module.exports = { queryFrames, resolveVariables };
