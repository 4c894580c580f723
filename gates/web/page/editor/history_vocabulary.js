// The terms that the editor offers for a SERVICE clause that reads a history.

import { fetchHistories } from "../api/histories.js";
import { COMMON_PREFIXES } from "../rdf/common_vocabularies.js";

const NAMESPACE = COMMON_PREFIXES.get("h");
const TIMEOUT_MS = 3000;
const PARAMETERS = "from to at last every align closed fill max_hold restarts timezone combine".split(" ");
const COLUMNS =
  "time value count min max mean sum first last increase difference rate resets ignored weighted_mean series".split(
    " ",
  );

export const isHistoryIri = iri => Boolean(iri?.startsWith(NAMESPACE));

/** Fetch the histories that the client may read, as terms like those of `getVocabulary`. */
export async function fetchHistoryNames() {
  const names = (await listHistories()).map(({ name }) => name);
  return createTerms(names, "service");
}

/** Fetch the properties of the history with an IRI, as terms like those of `getVocabulary`. */
export async function fetchHistoryProperties(iri) {
  const history = (await listHistories()).find(({ name }) => NAMESPACE + name === iri);
  return createTerms([...(history?.key_columns ?? ["key"]), ...PARAMETERS, ...COLUMNS], "property");
}

const listHistories = () => fetchHistories(AbortSignal.timeout(TIMEOUT_MS)).catch(() => []);

function createTerms(names, kind) {
  const terms = names.map(name => ({ iri: NAMESPACE + name, kind, count: 0, label: "", priority: 1 }));
  return new Map(terms.map(term => [term.iri, term]));
}
