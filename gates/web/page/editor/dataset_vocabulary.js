// The classes and properties that the editor offers: those that the dataset uses or defines, and the common ones.

import { selectRows } from "../api/broker.js";
import { commonTerms } from "../rdf/common_vocabularies.js";
import { languageRank } from "../rdf/labels.js";
import { limitText } from "../ui/format.js";
import {
  ALL_GRAPHS,
  MAX_LISTED_IRIS,
  SAMPLE_TRIPLES,
  exceedsSample,
  fetchStatistics,
  inAnyGraph,
} from "../data/dataset_statistics.js";

const CACHE_LIFETIME_MS = 60_000;
const MAX_COUNTING_WAIT_MS = 500;
const MAX_CACHED_SUBJECTS = 100;
const MAX_SAMPLE_INSTANCES = 500;
const MAX_SAMPLE_TRIPLES = 20_000;
const DEFINED_TERMS_QUERY = `PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> PREFIX owl: <http://www.w3.org/2002/07/owl#>
PREFIX rdf: <http://www.w3.org/1999/02/22-rdf-syntax-ns#>
SELECT DISTINCT ?term ?kind ?label {
  VALUES (?type ?kind) {
    (rdfs:Class "class") (owl:Class "class")
    (rdf:Property "property") (owl:ObjectProperty "property") (owl:DatatypeProperty "property")
  }
  { ?term a ?type OPTIONAL { ?term rdfs:label ?label FILTER(isLiteral(?label)) } }
  UNION { GRAPH ?graph { ?term a ?type OPTIONAL { ?term rdfs:label ?label FILTER(isLiteral(?label)) } } }
  FILTER(isIRI(?term))
} LIMIT 20000`;

let cachedVocabulary = null;
let cacheExpiresAt = 0;
const propertiesByQuery = new Map(); // query -> promise; cleared with the vocabulary

/** Return a promise of a map from IRI to { iri, kind, count, label }. The map is cached for a minute. */
export function getVocabulary() {
  if (cachedVocabulary === null || cacheExpiresAt < performance.now()) {
    cachedVocabulary = fetchVocabulary();
    propertiesByQuery.clear();
    cacheExpiresAt = performance.now() + CACHE_LIFETIME_MS;
  }
  return cachedVocabulary;
}

/** Return a promise of the IRIs of the properties that a sample of a class's instances has, the most common first. */
export const getClassProperties = iri =>
  getProperties(`{ SELECT DISTINCT ?subject { ${inAnyGraph(`?subject a <${iri}>`)} } LIMIT ${MAX_SAMPLE_INSTANCES} }
    ${inAnyGraph("?subject ?property ?value")}`);

/** Return a promise of the IRIs of a resource's properties. */
export const getResourceProperties = iri => getProperties(inAnyGraph(`<${iri}> ?property ?value`));

function getProperties(pattern) {
  const sparql = `SELECT ?property { { SELECT ?subject ?property { ${pattern} } LIMIT ${MAX_SAMPLE_TRIPLES} } }
    GROUP BY ?property ORDER BY DESC(COUNT(DISTINCT ?subject)) ?property LIMIT ${MAX_LISTED_IRIS}`;
  if (!propertiesByQuery.has(sparql)) {
    if (propertiesByQuery.size >= MAX_CACHED_SUBJECTS) propertiesByQuery.clear();
    propertiesByQuery.set(sparql, fetchProperties(sparql));
  }
  return propertiesByQuery.get(sparql);
}

async function fetchProperties(sparql) {
  try {
    return (await selectRows(sparql)).flatMap(({ property }) => property?.value ?? []);
  } catch {
    propertiesByQuery.delete(sparql); // retry on the next call
    return [];
  }
}

/** Make the next completion read the dataset again. */
export function clearVocabularyCache() {
  cachedVocabulary = null;
}

async function fetchVocabulary() {
  const terms = new Map([...commonTerms()].map(term => [term.iri, { ...term, count: 0, label: "" }]));
  const mergeTerm = term => terms.set(term.iri, { count: 0, label: "", ...terms.get(term.iri), ...term });
  const mergeStatistics = ({ classes, properties }) => {
    for (const { iri, count } of properties) mergeTerm({ iri, kind: "property", count });
    for (const { iri, count } of classes) mergeTerm({ iri, kind: "class", count });
  };
  // The broker has rejected the queries, or is unreachable.
  const retryOnNextCall = () => {
    cacheExpiresAt = 0;
  };
  try {
    const [sample, definitions] = await Promise.all([
      fetchStatistics(ALL_GRAPHS, SAMPLE_TRIPLES),
      selectRows(DEFINED_TERMS_QUERY),
    ]);
    // The label in the user's language comes last, and replaces the others.
    const rank = ({ label }) => (label ? languageRank(label) : Number.MAX_SAFE_INTEGER);
    for (const { term, kind, label } of definitions.sort((a, b) => rank(b) - rank(a))) {
      mergeTerm({ iri: term.value, kind: kind.value, label: limitText(label?.value ?? "") });
    }
    mergeStatistics(sample);
    if (await exceedsSample(ALL_GRAPHS)) {
      // The terms of a larger part of the dataset are added when they arrive, for the later completions.
      const merging = fetchStatistics(ALL_GRAPHS).then(mergeStatistics, retryOnNextCall);
      await Promise.race([merging, new Promise(resolve => setTimeout(resolve, MAX_COUNTING_WAIT_MS))]);
    }
  } catch {
    retryOnNextCall();
  }
  return terms;
}
