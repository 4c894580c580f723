// Finds the properties by which the keys of a history can be grouped, and writes a tile's key query for each.
//
// It inspects a sample of the keys. A property qualifies if it gives each key one value, because a key in two groups
// would count twice, and if it puts several keys into one group.

import { sendQuery } from "../api/broker.js";
import { fetchHistoryRows } from "../api/histories.js";
import { DATA_GRAPH_FILTER } from "../rdf/derived_graphs.js";
import { isValidIri, splitIri } from "../rdf/prefixes.js";
import { QueryWriter, RDF_TYPE, readableName } from "../rdf/query_writer.js";
import { AGGREGATES } from "../history/aggregates.js";
import { MAX_KEYS } from "../history/key_selection.js";

const MAX_SAMPLED_KEYS = 300;
const MAX_LISTED_KEYS = 3000;
const MAX_INSPECTED_ROWS = 30_000;
const RESERVED_LABELS = ["key", "time", "value", "text", "series", ...AGGREGATES.keys()]; // columns of the response
// The ways from a key to its group: a property, a property of a linked resource, and a link to the key.
const PATHS = [
  { pattern: "?key ?first ?group", isInverse: false },
  {
    pattern: `?key ?first ?link . ?link ?second ?group FILTER(isIRI(?group) && <${RDF_TYPE}> NOT IN (?first, ?second))`,
    isInverse: false,
  },
  { pattern: "?group ?first ?key", isInverse: true },
];

/** Return { name, title, keyQuery } for each way to group the keys of a history, given the history's description. */
export async function findKeyGroupings(history, signal) {
  const { rows } = await fetchHistoryRows(history.name, { last: 1, limit: MAX_LISTED_KEYS }, signal);
  const groupings = [];
  for (const [index, variable] of history.key.entries()) {
    const iris = sampleIris(rows.map(row => row[history.key_columns[index]]));
    for (const path of iris.length > 1 ? PATHS : []) {
      const candidates = await fetchCandidates(iris, path, signal);
      for (const candidate of candidates.filter(item => isUseful(item, history)))
        groupings.push(describeGrouping(candidate, history, variable, candidate.keyCount < iris.length));
    }
  }
  return groupings;
}

/** Return IRIs from all parts of a list of terms, because neighbors tend to be in the same group. */
function sampleIris(terms) {
  const iris = [...new Set(terms.filter(({ type }) => type === "uri").map(({ value }) => value))].filter(isValidIri);
  const step = Math.ceil(iris.length / MAX_SAMPLED_KEYS);
  return iris.filter((_, index) => index % step === 0);
}

async function fetchCandidates(iris, { pattern, isInverse }, signal) {
  const keys = `VALUES ?key { ${iris.map(iri => `<${iri}>`).join(" ")} }`;
  const sparql = `SELECT ?first ?second ?isNamed (COUNT(*) AS ?pairs) (COUNT(DISTINCT ?key) AS ?keys)
      (COUNT(DISTINCT ?group) AS ?groups) (SAMPLE(?group) AS ?example) {
    SELECT DISTINCT ?key ?first ?second ?group ?isNamed {
      { ${keys} ${pattern} } UNION { ${keys} GRAPH ?graph { ${pattern} } ${DATA_GRAPH_FILTER} BIND(true AS ?isNamed) }
    } LIMIT ${MAX_INSPECTED_ROWS}
  } GROUP BY ?first ?second ?isNamed ORDER BY ?first ?second ?isNamed`;
  const { results } = await sendQuery(sparql, {}, signal);
  return results.results.bindings.map(({ first, second, isNamed, pairs, keys: keyCount, groups, example }) => ({
    properties: [first, second].filter(Boolean).map(({ value }) => value),
    isInverse,
    isInNamedGraph: Boolean(isNamed),
    hasLiterals: example?.type === "literal",
    pairCount: Number(pairs.value),
    keyCount: Number(keyCount.value),
    groupCount: Number(groups.value),
  }));
}

function isUseful({ properties, hasLiterals, pairCount, keyCount, groupCount }, history) {
  if (pairCount > keyCount || groupCount === keyCount) return false;
  if (properties[0] === RDF_TYPE) return groupCount > 1;
  // Readings, their times and other measurements can be equal by chance.
  const isRecorded = history.query.split(/[^\p{L}\p{N}_-]+/u).includes(splitIri(properties[0])[1]);
  return !hasLiterals || (!isRecorded && groupCount <= MAX_KEYS);
}

function describeGrouping({ properties, isInverse, isInNamedGraph }, history, variable, omitsKeys) {
  const writer = new QueryWriter();
  for (const name of [...RESERVED_LABELS, ...history.key, "graph"]) writer.usedNames.add(name);
  const label = writer.variable(isInverse ? "urn:triplewire:group" : properties.at(-1));
  const triple = `?${variable} ${isInverse ? "^" : ""}${properties.map(iri => writer.iri(iri)).join("/")} ${label}`;
  const name = properties.map(readableName).join(" › ");
  const remarks = [
    history.key.length > 1 && `of the ${variable}`,
    isInverse && "inverse",
    isInNamedGraph && "in named graphs",
    omitsKeys && "omits some keys",
  ].filter(Boolean);
  const pattern = isInNamedGraph ? `GRAPH ?graph { ${triple} }` : triple;
  return {
    name,
    title: remarks.length ? `${name} (${remarks.join(", ")})` : name,
    keyQuery: writer.select(`${name} of each ${variable}`, ["DISTINCT", `?${variable}`, label], [pattern]),
  };
}
