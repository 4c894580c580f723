// The graphs that the broker derives from the user's graphs. broker/derived_graphs.py defines their names.

import { isValidIri } from "./prefixes.js";

const INFERRED_GRAPH = "urn:triplewire:inferred";
const REPORT_GRAPH = "urn:triplewire:report";

// Matches `name` and `name:G`, but not `names`.
const isOfKind = (variable, name) => `STRSTARTS(CONCAT(STR(${variable}), ":"), "${name}:")`;

/** Filter that keeps only validation reports in ?report. */
export const REPORT_FILTER = `FILTER(${isOfKind("?report", REPORT_GRAPH)})`;

/** Filter that keeps only the user's own graphs in ?graph. An inferred graph only repeats triples of its source. */
export const DATA_GRAPH_FILTER = `FILTER(isBlank(?graph) || !(${isOfKind("?graph", REPORT_GRAPH)} || ${isOfKind("?graph", INFERRED_GRAPH)}))`;

export const isReport = name => `${name}:`.startsWith(`${REPORT_GRAPH}:`) && isValidIri(name);

/** Return the IRI of the graph that a report is about, or null for the default graph. */
export function findReportSource(report) {
  const suffix = report.slice(REPORT_GRAPH.length + 1);
  if (suffix === "") return null;
  try {
    return suffix.includes(":") ? suffix : decodeURIComponent(suffix); // an IRI with an IPv6 address is encoded
  } catch {
    return suffix;
  }
}
