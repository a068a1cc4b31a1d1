// Loads Grafana's data library, which is written for a browser, into Node.

// This dependency looks for a browser when it is loaded, and must not find the incomplete one below.
require("react-use");
globalThis.window = { addEventListener: () => {}, localStorage: {} };
globalThis.navigator ??= { languages: ["en-US"] };
// The standard output is for answers only, and a dependency prints a notice there.
console.info = () => {};

const grafana = require("@grafana/data");

const { mergeTransformer, organizeFieldsTransformer } = grafana.standardTransformers;
grafana.standardTransformersRegistry.setInit(() =>
  [mergeTransformer, organizeFieldsTransformer].map((transformation) => ({
    id: transformation.id,
    name: transformation.name,
    transformation,
  })),
);

module.exports = grafana;
