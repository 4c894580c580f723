// The classes and properties that the editor offers: those that the dataset uses or defines, and the common ones.

import { sendQuery } from "../api/broker.js";
import { commonTerms } from "../rdf/common_vocabularies.js";
import { fetchStatistics } from "../data/dataset_statistics.js";

const CACHE_LIFETIME_MS = 60_000;
const DEFINED_TERMS_QUERY = `PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> PREFIX owl: <http://www.w3.org/2002/07/owl#>
PREFIX rdf: <http://www.w3.org/1999/02/22-rdf-syntax-ns#>
SELECT ?term ?kind (SAMPLE(?name) AS ?label) {
  VALUES (?type ?kind) {
    (rdfs:Class "class") (owl:Class "class")
    (rdf:Property "property") (owl:ObjectProperty "property") (owl:DatatypeProperty "property")
  }
  { ?term a ?type OPTIONAL { ?term rdfs:label ?name } }
  UNION { GRAPH ?graph { ?term a ?type OPTIONAL { ?term rdfs:label ?name } } }
  FILTER(isIRI(?term))
} GROUP BY ?term ?kind LIMIT 5000`;

let cachedVocabulary = null;
let cacheExpiresAt = 0;

/** Return a promise of a map from IRI to { iri, kind, count, label }. The map is cached for a minute. */
export function getVocabulary() {
  if (cachedVocabulary === null || cacheExpiresAt < performance.now()) {
    cachedVocabulary = fetchVocabulary();
    cacheExpiresAt = performance.now() + CACHE_LIFETIME_MS;
  }
  return cachedVocabulary;
}

/** Make the next completion read the dataset again. */
export function clearVocabularyCache() {
  cachedVocabulary = null;
}

async function fetchVocabulary() {
  const terms = new Map([...commonTerms()].map(term => [term.iri, { ...term, count: 0, label: "" }]));
  const mergeTerm = term => terms.set(term.iri, { count: 0, label: "", ...terms.get(term.iri), ...term });
  try {
    const [{ classes, properties }, definitions] = await Promise.all([
      fetchStatistics(),
      sendQuery(DEFINED_TERMS_QUERY),
    ]);
    for (const { term, kind, label } of definitions.results.results.bindings) {
      mergeTerm({ iri: term.value, kind: kind.value, label: label?.value ?? "" });
    }
    for (const { iri, count } of properties) mergeTerm({ iri, kind: "property", count });
    for (const { iri, count } of classes) mergeTerm({ iri, kind: "class", count });
  } catch {
    cacheExpiresAt = 0; // the broker rejected the queries or is unreachable, so retry on the next call
  }
  return terms;
}
