// Queries that count the dataset's classes and properties. They read a limited number of triples, so that their cost
// does not grow with the dataset.
//
// An argument `graph` is the IRI of a named graph, null for the default graph, or ALL_GRAPHS. A triple that is in several
// graphs counts once.
//
// The queries run one after the other, so that they leave the broker's other readers to the search and to other clients.

import { selectRows } from "../api/broker.js";
import { isValidationEnabled } from "../api/settings.js";
import { DATA_GRAPH_FILTER, writeInferredTest } from "../rdf/derived_graphs.js";
import { RDF_TYPE } from "../rdf/query_writer.js";
import { isSchemaTerm, writeSchemaClassTest, writeVocabularyTest } from "./vocabularies.js";

export const MAX_COUNTED_TRIPLES = 300_000;
export const SAMPLE_TRIPLES = 20_000; // for a first impression, which must not take long even on disk
export const MAX_LISTED_IRIS = 200;
export const ALL_GRAPHS = "*";

/** Make a pattern match in all of the user's graphs, but not in those that the broker derives from them. */
export const inAnyGraph = pattern => `{ ${pattern} } UNION { GRAPH ?graph { ${pattern} } ${DATA_GRAPH_FILTER} }`;

/** Make a pattern match in `graph`. If a match is in a named graph, ?graph is its name. */
function inGraph(graph, pattern) {
  if (graph === ALL_GRAPHS) return inAnyGraph(pattern);
  return graph ? `{ GRAPH <${graph}> { ${pattern} } BIND(<${graph}> AS ?graph) }` : pattern;
}

const countLinks = variable => `(SUM(IF(isLiteral(${variable}), 0, 1)) AS ?links)`;
const selectDistinct = graph => (graph === ALL_GRAPHS ? "SELECT DISTINCT" : "SELECT");

/**
 * Fetch { classes, properties, tripleCount, isComplete, hasAllInstances }. Each class and property is
 * { iri, count, example, hasLinks }, where `hasLinks` says that a property has a value that is no literal. The classes
 * are counted by themselves, so they can be complete while the properties are not.
 */
export async function fetchStatistics(graph, maxTriples = MAX_COUNTED_TRIPLES) {
  const countByIri = pattern =>
    selectRows(`SELECT ?iri (COUNT(*) AS ?count) (SAMPLE(?term) AS ?example) ${countLinks("?term")}
    { { ${selectDistinct(graph)} ?subject ?iri ?term { ${inGraph(graph, pattern)} } LIMIT ${maxTriples} } }
    GROUP BY ?iri ORDER BY DESC(?count) ?iri LIMIT ${MAX_LISTED_IRIS}`);
  const classes = await countByIri("?term a ?iri");
  const properties = await countByIri("?subject ?iri ?term");
  const sumCounts = rows => rows.reduce((sum, { count }) => sum + Number(count?.value ?? 0), 0);
  // The sum of a list that is cut off does not tell whether the limit was reached.
  const isWhole = async (rows, pattern) =>
    (rows.length < MAX_LISTED_IRIS ? sumCounts(rows) : await countMatches(pattern, graph, maxTriples)) < maxTriples;
  return {
    classes: toEntries(classes),
    properties: toEntries(properties),
    tripleCount: sumCounts(properties),
    isComplete: await isWhole(properties, "?subject ?iri ?term"),
    hasAllInstances: await isWhole(classes, "?term a ?iri"),
  };
}

/**
 * Fetch { classes, properties } like `fetchStatistics`, but only for the asserted triples about the user's own things.
 *
 * That leaves out the resources and terms of ontologies, and blank nodes that have no class of their own.
 *
 * @param graphNames The IRIs in the result of `fetchGraphNames`.
 */
export async function fetchOwnStatistics(graph, graphNames, maxTriples = MAX_COUNTED_TRIPLES) {
  const matchClass = `?subject a ?class FILTER(!${writeSchemaClassTest("?class")})`;
  const hasOwnClass = `IF(BOUND(?graph), EXISTS { GRAPH ?graph { ${matchClass} } }, EXISTS { ${matchClass} })`;
  const countByIri = async (property, object, example) => {
    const triple = `?subject ${property} ${object}`;
    const rows = await selectRows(`SELECT ?iri (COUNT(*) AS ?count) (SAMPLE(${example}) AS ?example)
      ${countLinks(example)} {
      ${selectDistinct(graph)} ?subject ?iri ?term {
        { SELECT * { ${inGraph(graph, triple)} } LIMIT ${maxTriples} }
        FILTER(IF(isBlank(?subject), ${hasOwnClass}, !${writeVocabularyTest("?subject")})
          && !${writeInferredTest(triple, graph === ALL_GRAPHS ? graphNames : [graph].filter(Boolean))})
      }
    } GROUP BY ?iri ORDER BY DESC(?count) ?iri LIMIT ${MAX_LISTED_IRIS}`);
    return toEntries(rows).filter(({ iri }) => !isSchemaTerm(iri));
  };
  const classes = await countByIri("a", "?iri", "?subject");
  const properties = await countByIri("?iri", "?term", "?term");
  return { classes, properties: properties.filter(({ iri }) => iri !== RDF_TYPE || classes.length > 0) };
}

const toEntries = rows =>
  rows
    .filter(({ iri }) => iri?.type === "uri")
    .map(({ iri, count, example, links }) => ({
      iri: iri.value,
      count: Number(count.value),
      example,
      hasLinks: Number(links.value) > 0,
    }));

/** Fetch the names of the user's named graphs, as terms. The list may be incomplete for a large dataset. */
export async function fetchGraphNames() {
  // The first pattern skips a large report without reading it, but not every remote store supports an empty GRAPH.
  const pattern = isValidationEnabled
    ? `{ GRAPH ?graph {} ${DATA_GRAPH_FILTER} } FILTER EXISTS { GRAPH ?graph { ?s ?p ?o } }`
    : `GRAPH ?graph { ?s ?p ?o } ${DATA_GRAPH_FILTER}`;
  const rows = await selectRows(`SELECT DISTINCT ?graph
    { { SELECT ?graph { ${pattern} } LIMIT ${MAX_COUNTED_TRIPLES} } } ORDER BY ?graph LIMIT ${MAX_LISTED_IRIS}`);
  return rows.map(({ graph }) => graph);
}

/** Count the matches of a pattern, but no more than `maxCount`. */
export async function countMatches(pattern, graph, maxCount) {
  const [{ count }] = await selectRows(
    `SELECT (COUNT(*) AS ?count) { SELECT * { ${inGraph(graph, pattern)} } LIMIT ${maxCount} }`,
  );
  return Number(count.value);
}

/** Return whether a graph has more triples than a sample. */
export const exceedsSample = async graph =>
  (await countMatches("?s ?p ?o", graph, SAMPLE_TRIPLES + 1)) > SAMPLE_TRIPLES;

/** Find out where a pattern has matches. Return { graph } for one graph, and else { inDefaultGraph, inNamedGraphs }. */
export async function locatePattern(pattern, graph) {
  if (graph !== ALL_GRAPHS) return { graph };
  const [{ inDefault, inNamed }] = await selectRows(`SELECT (EXISTS { ${pattern} } AS ?inDefault)
    (EXISTS { GRAPH ?graph { ${pattern} } ${DATA_GRAPH_FILTER} } AS ?inNamed) {}`);
  return { inDefaultGraph: inDefault.value === "true", inNamedGraphs: inNamed.value === "true" };
}

/**
 * Fetch the properties of a sample of a class's instances, as { properties, sampleSize }.
 *
 * Each property is { iri, instanceCount, valueCount, example, instance }, with one of its values and one of its subjects,
 * which is a blank node if there is any. An instance counts once for each graph that gives it the class.
 */
export async function fetchClassProperties(classIri, graph) {
  const rows = await selectRows(`SELECT ?iri (COUNT(*) AS ?instances) (SUM(?count) AS ?values)
    (SAMPLE(?anyValue) AS ?example) (MIN(?instance) AS ?anyInstance) {
      SELECT ?iri ?instance (COUNT(*) AS ?count) (SAMPLE(?value) AS ?anyValue) {
        { SELECT DISTINCT ?instance { ${inGraph(graph, `?instance a <${classIri}>`)} } LIMIT 500 }
        { ${inGraph(graph, `?instance a <${classIri}> ; ?iri ?value`)} }
      } GROUP BY ?iri ?instance ?graph
    } GROUP BY ?iri ORDER BY DESC(?instances) ?iri`);
  const properties = rows
    .filter(({ iri }) => iri)
    .map(({ iri, instances, values, example, anyInstance }) => ({
      iri: iri.value,
      instanceCount: Number(instances.value),
      valueCount: Number(values.value),
      example,
      instance: anyInstance,
    }));
  return { properties, sampleSize: Math.max(0, ...properties.map(({ instanceCount }) => instanceCount)) };
}
