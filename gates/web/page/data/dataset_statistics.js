// Queries that count the dataset's classes and properties. They read a limited number of triples, so that their cost
// does not grow with the dataset.

import { selectRows } from "../api/broker.js";
import { isValidationEnabled } from "../api/settings.js";
import { DATA_GRAPH_FILTER, nameInferredGraph } from "../rdf/derived_graphs.js";
import { RDF_TYPE } from "../rdf/query_writer.js";
import { isSchemaTerm, writeVocabularyTest } from "./vocabularies.js";

const MAX_COUNTED_TRIPLES = 300_000;
export const MAX_LISTED_IRIS = 200;

/** Make a pattern match in all of the user's graphs, but not in those that the broker derives from them. */
export const inAnyGraph = pattern => `{ ${pattern} } UNION { GRAPH ?graph { ${pattern} } ${DATA_GRAPH_FILTER} }`;
const inGraph = (graph, pattern) => (graph ? `GRAPH <${graph}> { ${pattern} }` : pattern);

/**
 * Fetch { classes, properties, tripleCount, isComplete } for a named graph, or for the default graph if it is null.
 *
 * Each class and property is { iri, count, example }.
 */
export async function fetchStatistics(graph = null) {
  const countByIri = pattern =>
    selectRows(`SELECT ?iri (COUNT(*) AS ?count) (SAMPLE(?term) AS ?example)
    { { SELECT ?iri ?term { ${inGraph(graph, pattern)} } LIMIT ${MAX_COUNTED_TRIPLES} } }
    GROUP BY ?iri ORDER BY DESC(?count) ?iri LIMIT ${MAX_LISTED_IRIS}`);
  const [classes, properties] = await Promise.all([countByIri("?term a ?iri"), countByIri("?subject ?iri ?term")]);
  const tripleCount = properties.reduce((sum, { count }) => sum + Number(count?.value ?? 0), 0);
  return {
    classes: toEntries(classes),
    properties: toEntries(properties),
    tripleCount,
    isComplete: tripleCount < MAX_COUNTED_TRIPLES,
  };
}

/**
 * Fetch { classes, properties } like `fetchStatistics`, but only for the asserted triples about the user's own things.
 *
 * That leaves out blank nodes, and the resources and terms of ontologies.
 */
export async function fetchOwnStatistics(graph) {
  const countByIri = async (property, object, example) => {
    const triple = `?subject ${property} ${object}`;
    const rows = await selectRows(`SELECT ?iri (COUNT(*) AS ?count) (SAMPLE(${example}) AS ?example) {
      { SELECT * { ${inGraph(graph, triple)} } LIMIT ${MAX_COUNTED_TRIPLES} }
      FILTER(isIRI(?subject) && !${writeVocabularyTest("?subject")}
        && NOT EXISTS { GRAPH <${nameInferredGraph(graph)}> { ${triple} } })
    } GROUP BY ?iri ORDER BY DESC(?count) ?iri LIMIT ${MAX_LISTED_IRIS}`);
    return toEntries(rows).filter(({ iri }) => !isSchemaTerm(iri));
  };
  const [classes, properties] = await Promise.all([
    countByIri("a", "?iri", "?subject"),
    countByIri("?iri", "?term", "?term"),
  ]);
  return { classes, properties: properties.filter(({ iri }) => iri !== RDF_TYPE || classes.length > 0) };
}

const toEntries = rows =>
  rows
    .filter(({ iri }) => iri?.type === "uri")
    .map(({ iri, count, example }) => ({ iri: iri.value, count: Number(count.value), example }));

/** Fetch the IRIs of the user's named graphs. The list may be incomplete for a large dataset. */
export async function fetchGraphNames() {
  // The first pattern skips a large report without reading it, but not every remote store supports an empty GRAPH.
  const pattern = isValidationEnabled
    ? `{ GRAPH ?graph {} ${DATA_GRAPH_FILTER} } FILTER EXISTS { GRAPH ?graph { ?s ?p ?o } }`
    : `GRAPH ?graph { ?s ?p ?o } ${DATA_GRAPH_FILTER}`;
  const rows = await selectRows(`SELECT DISTINCT ?graph
    { { SELECT ?graph { ${pattern} } LIMIT ${MAX_COUNTED_TRIPLES} } } ORDER BY ?graph LIMIT ${MAX_LISTED_IRIS}`);
  return rows.map(({ graph }) => graph.value);
}

/**
 * Fetch the properties of a sample of a class's instances, as { properties, sampleSize }.
 *
 * Each property is { iri, instanceCount, valueCount, example, instance }, with one of its values and one of its subjects.
 */
export async function fetchClassProperties(classIri, graph = null) {
  const rows = await selectRows(`SELECT ?iri (COUNT(DISTINCT ?instance) AS ?instances) (COUNT(*) AS ?values)
    (SAMPLE(?value) AS ?example) (SAMPLE(?instance) AS ?anyInstance) {
      { SELECT DISTINCT ?instance { ${inGraph(graph, `?instance a <${classIri}>`)} } LIMIT 500 }
      ${inGraph(graph, "?instance ?iri ?value")}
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
