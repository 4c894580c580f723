// The queries of the search for resources. The broker has no index of texts, so each query reads all its candidates.
//
// An argument `part` restricts a query to some triples of a large dataset. It is { offset, limit }, in the store's own
// order, and may also have a `property`.

import { DASHBOARDS_GRAPH, DATA_GRAPH_TEST, writeInferredTest } from "../rdf/derived_graphs.js";
import { LABEL_PATH, LABEL_PATTERN } from "../rdf/labels.js";
import { isValidIri, knownPrefixes } from "../rdf/prefixes.js";
import { serializeTerm } from "../rdf/terms.js";
import { inAnyGraph } from "./dataset_statistics.js";
import { splitWords, writeIriPattern, writeTextPattern } from "./resource_search_patterns.js";
import { writeVocabularyTest } from "./vocabularies.js";

export const MAX_ROWS = 200;
export const MAX_CANDIDATES = 5000; // a query stops after this many matches, and ranks those
const FETCHED_CONTEXT_CHARS = 500; // on either side of a match, because a literal can have megabytes

const selectAll = pattern => `SELECT * { { ${pattern} } UNION { GRAPH ?graph { ${pattern} } } }`;

/** Make one triple pattern match in the user's graphs, or in a part of them. */
function inPart(pattern, part) {
  if (!part) return inAnyGraph(pattern);
  // The filter is outside, because the store skips rows much faster if it does not have to test them.
  return `{ { ${selectAll(pattern)} OFFSET ${part.offset} LIMIT ${part.limit} }
    FILTER(!BOUND(?graph) || ${DATA_GRAPH_TEST}) }`;
}

/** Build the query that has a row if the dataset has more triples than `count`. */
export const buildSizeQuery = count => `${selectAll("?s ?p ?o")} OFFSET ${count} LIMIT 1`;

/** Build the query for the resources with a label that contains each word of a text, as ?resource ?property ?label. */
export const buildLabelQuery = (text, condition = "true") =>
  buildRankedQuery(
    `${LABEL_PATTERN} FILTER((!BOUND(?graph) || ?graph != <${DASHBOARDS_GRAPH}>) && ${condition})`,
    splitWords(text).map(writeTextPattern),
  );

/** Build the query for the resource that a whole IRI or prefixed name stands for. Return null for any other text. */
export function buildIriQuery(text) {
  const iri = text.replace(/^([\w.-]+):/, (scheme, prefix) => knownPrefixes().get(prefix) ?? scheme);
  if (!isValidIri(iri) || !URL.canParse(iri)) return null;
  return `SELECT (<${iri}> AS ?resource) { ${inAnyGraph(`{ <${iri}> ?p ?o } UNION { ?s ?p <${iri}> }`)} } LIMIT 1`;
}

/** Build the query for the resources with a local name that contains each word of a text. */
export function buildLocalNameQuery(text, part = null) {
  const patterns = splitWords(text).map(writeIriPattern);
  const resources = `{ ${inPart("?resource ?p ?o", part)} } UNION { ${inPart("?s ?p ?resource", part)} }`;
  // REPLACE is much slower than REGEX, so it gets only the IRIs that have the first word near their end.
  return buildRankedQuery(
    `{ { SELECT DISTINCT ?resource { ${resources} } }
      FILTER(isIRI(?resource) && REGEX(STR(?resource), ${JSON.stringify(`${patterns[0]}[^#/:]*.?$`)})) }
    BIND(REPLACE(STR(?resource), "^.*[#/:](.)", "$1") AS ?label)`,
    patterns,
  );
}

/** Build the query for any literal that contains each word of a text. ?excerpt is its part around the first word. */
export function buildLiteralQuery(text, part = null, resourceTest = "isIRI") {
  const patterns = splitWords(text).map(writeTextPattern);
  const triples = part?.property
    ? `${inPart(`?resource <${part.property}> ?label`, part)} BIND(<${part.property}> AS ?property)`
    : inPart("?resource ?property ?label", part);
  const fromFirstWord = JSON.stringify(`${patterns[0]}.*`);
  return `SELECT ?resource ?property ?excerpt {
    { ${buildRankedQuery(`${triples} FILTER(isLiteral(?label))`, patterns, resourceTest)} }
    BIND(STRLEN(REPLACE(STR(?label), ${fromFirstWord}, "", "s")) - ${FETCHED_CONTEXT_CHARS} AS ?start)
    BIND(SUBSTR(STR(?label), IF(?start > 0, ?start, 1), ${2 * FETCHED_CONTEXT_CHARS}) AS ?excerpt)
  } ORDER BY STRLEN(STR(?label)) ?excerpt`;
}

/** Write the pattern for the asserted classes of ?resource, as ?type. `graphNames` is as for `writeInferredTest`. */
const matchClasses = graphNames => `${inAnyGraph("?resource a ?type")}
  FILTER(isIRI(?type) && !${writeInferredTest("?resource a ?type", graphNames)})`;

/** Build the query for the classes of some IRIs, as ?resource ?type. */
export const buildClassesQuery = (iris, graphNames) =>
  `SELECT DISTINCT ?resource ?type { VALUES ?resource { ${iris.map(iri => `<${iri}>`).join(" ")} } ${matchClasses(graphNames)} }`;

/**
 * Build the query for the blank nodes with a literal that contains each word of a text.
 *
 * A later query could not name these nodes, so a match also has a row for each ?title and each ?type of its node.
 */
export const buildBlankNodeQuery = (
  text,
  graphNames,
  part = null,
) => `SELECT DISTINCT ?resource ?property ?excerpt ?title ?type {
  { ${buildLiteralQuery(text, part, "isBlank")} }
  OPTIONAL { { ${inAnyGraph(`?resource ${LABEL_PATH} ?title`)} } UNION { ${matchClasses(graphNames)} } }
} ORDER BY STRLEN(?excerpt) ?excerpt`;

/** Build the query for each blank ?node that has the same matching text as a row of `buildBlankNodeQuery`. */
export const buildSimilarNodesQuery = ({ property, excerpt }) => `SELECT DISTINCT ?node {
  ${inAnyGraph(`?node <${property.value}> ?text`)} FILTER(isBlank(?node) && CONTAINS(STR(?text), ${serializeTerm(excerpt)}))
} ORDER BY ?node`;

/** Build the query for the solutions of a graph pattern whose ?label matches each regular expression, shortest first. */
function buildRankedQuery(graphPattern, patterns, resourceTest = "isIRI") {
  const matchesAll = patterns.map(pattern => `REGEX(STR(?label), ${JSON.stringify(pattern)})`).join(" && ");
  return `SELECT ?resource ?property ?label {
    { SELECT DISTINCT ?resource ?property ?label { ${graphPattern} FILTER(${matchesAll} && ${resourceTest}(?resource)) }
      LIMIT ${MAX_CANDIDATES} }
  } ORDER BY ${writeVocabularyTest("?resource")} STRLEN(STR(?label)) ?label LIMIT ${MAX_ROWS}`;
}
