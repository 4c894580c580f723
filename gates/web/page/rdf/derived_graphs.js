// The graphs that the broker derives from the user's graphs. broker/model/derived_graphs.py defines their names.
//
// An inferred graph matches only where a query names it, and never matches a variable.

import { isValidIri } from "./prefixes.js";

const INFERRED_GRAPH = "urn:triplewire:inferred";
const REPORT_GRAPH = "urn:triplewire:report";
export const DASHBOARDS_GRAPH = "urn:triplewire:dashboards"; // written by the page, and no part of the user's data

// Matches `name` and `name:G`, but not `names`.
const isOfKind = (variable, name) => `STRSTARTS(CONCAT(STR(${variable}), ":"), "${name}:")`;

/** Filter that keeps only validation reports in ?report. */
export const REPORT_FILTER = `FILTER(${isOfKind("?report", REPORT_GRAPH)})`;

/** Expression that is true if ?graph is one of the user's own. */
export const DATA_GRAPH_TEST = `isBlank(?graph) || !(${isOfKind("?graph", REPORT_GRAPH)} || ?graph = <${DASHBOARDS_GRAPH}>)`;

/** Filter that keeps only the user's own graphs in ?graph. */
export const DATA_GRAPH_FILTER = `FILTER(${DATA_GRAPH_TEST})`;

/**
 * Write the expression that says whether a triple is only inferred in ?graph, or in the default graph if that is unbound.
 *
 * @param graphs The IRIs that ?graph can have, in SPARQL's order. The triples of other graphs count as asserted.
 */
export function writeInferredTest(triple, graphs) {
  const isInferredIn = graph => `EXISTS { GRAPH <${nameInferredGraph(graph)}> { ${triple} } }`;
  // A binary search keeps the cost for each triple low, even with hundreds of graphs.
  const search = iris => {
    if (iris.length === 0) return "false";
    if (iris.length === 1) return `IF(sameTerm(?graph, <${iris[0]}>), ${isInferredIn(iris[0])}, false)`;
    const middle = Math.floor(iris.length / 2);
    const isBefore = `isIRI(?graph) && STR(?graph) < ${JSON.stringify(iris[middle])}`;
    return `IF(${isBefore}, ${search(iris.slice(0, middle))}, ${search(iris.slice(middle))})`;
  };
  return `IF(BOUND(?graph), ${search(graphs)}, ${isInferredIn(null)})`;
}

/** Return the IRI of the inferred graph of a named graph, or of the default graph if `source` is null. */
export function nameInferredGraph(source) {
  if (!source) return INFERRED_GRAPH;
  const encode = character => `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
  return `${INFERRED_GRAPH}:${source.includes("[") ? encodeURIComponent(source).replace(/[!'()*]/g, encode) : source}`;
}

export const isReport = name => `${name}:`.startsWith(`${REPORT_GRAPH}:`) && isValidIri(name);

/** Return the IRI of the graph that a report is about, or null for the default graph. */
export const findReportSource = report => findSource(report, REPORT_GRAPH);

/** Return the IRI of the graph whose inferred triples a graph lists, or null for the default graph. */
export const findInferredSource = graph => findSource(graph, INFERRED_GRAPH);

function findSource(name, kind) {
  const suffix = name.slice(kind.length + 1);
  if (suffix === "") return null;
  try {
    return suffix.includes(":") ? suffix : decodeURIComponent(suffix); // an IRI with an IPv6 address is encoded
  } catch {
    return suffix;
  }
}
