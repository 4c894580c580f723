// Labels of resources. They are fetched from the dataset in batches, and cached while the page is open.

import { sendQuery } from "../api/broker.js";

const BATCH_DELAY_MS = 150;
const BATCH_SIZE = 200;
const MAX_PENDING_IRIS = 2000; // older requests are for rows that are no longer on screen
const MAX_LABELS = 20_000; // in the cache, and in the result of a search
const PREFERRED_LANGUAGES = [...navigator.languages.map(tag => tag.split("-")[0].toLowerCase()), "en", ""];
const LABEL_PROPERTIES = [
  "http://www.w3.org/2004/02/skos/core#prefLabel", "http://www.w3.org/2000/01/rdf-schema#label", "http://schema.org/name",
  "http://xmlns.com/foaf/0.1/name", "http://purl.org/dc/terms/title",
].map(iri => `<${iri}>`).join(" ");
const LABEL_PATTERN = `VALUES ?property { ${LABEL_PROPERTIES} }
  { ?resource ?property ?label } UNION { GRAPH ?graph { ?resource ?property ?label } }`;

const labelCache = new Map(); // IRI -> label, or null if it has none
const pendingCallbacks = new Map(); // IRI -> callbacks
let batchTimer = null;

/** Call `onLabel` with the label of an IRI, now or later. It is not called if the IRI has no label. */
export function requestLabel(iri, onLabel) {
  if (labelCache.has(iri)) {
    if (labelCache.get(iri) !== null) onLabel(labelCache.get(iri));
    return;
  }
  if (pendingCallbacks.has(iri)) pendingCallbacks.get(iri).push(onLabel);
  else pendingCallbacks.set(iri, [onLabel]);
  batchTimer ??= setTimeout(fetchNextBatch, BATCH_DELAY_MS);
}

/** Return the label of an IRI if it has been fetched, or else null. */
export const cachedLabel = iri => labelCache.get(iri) ?? null;

export function clearLabelCache() {
  labelCache.clear();
}

/** Fetch the most recently requested labels, because those are the ones on screen. */
async function fetchNextBatch() {
  batchTimer = null;
  const requests = [...pendingCallbacks].slice(-MAX_PENDING_IRIS);
  const batch = new Map(requests.splice(-BATCH_SIZE));
  pendingCallbacks.clear();
  for (const [iri, callbacks] of requests) pendingCallbacks.set(iri, callbacks);
  if (pendingCallbacks.size) batchTimer = setTimeout(fetchNextBatch, BATCH_DELAY_MS);
  const iris = [...batch.keys()].filter(iri => /^[^<>"{}|^`\\\x00-\x20]+$/.test(iri)).map(iri => `<${iri}>`).join(" ");
  try {
    const { results } = await sendQuery(`SELECT ?resource ?label { VALUES ?resource { ${iris} } ${LABEL_PATTERN} }`);
    const bestLabels = new Map([...batch.keys()].map(iri => [iri, null]));
    for (const { resource, label } of results.results.bindings) {
      const best = bestLabels.get(resource.value);
      if (!best || languageRank(label) < languageRank(best)) bestLabels.set(resource.value, label);
    }
    if (labelCache.size > MAX_LABELS) labelCache.clear();
    for (const [iri, label] of bestLabels) {
      labelCache.set(iri, label?.value ?? null);
      if (label) for (const onLabel of batch.get(iri)) onLabel(label.value);
    }
  } catch { /* the IRIs are shown without labels */ }
}

/** Return the IRIs of up to MAX_LABELS resources with a label that contains a lowercase text. */
export async function findByLabel(text) {
  try {
    const { results } = await sendQuery(`SELECT DISTINCT ?resource { ${LABEL_PATTERN}
      FILTER(CONTAINS(LCASE(STR(?label)), ${JSON.stringify(text)})) } LIMIT ${MAX_LABELS}`);
    return new Set(results.results.bindings.map(({ resource }) => resource.value));
  } catch {
    return new Set(); // rows are then matched by their values only
  }
}

/** Rank a label by the user's language preferences. Lower is better. */
function languageRank(label) {
  const index = PREFERRED_LANGUAGES.indexOf((label["xml:lang"] ?? "").split("-")[0].toLowerCase());
  return index < 0 ? PREFERRED_LANGUAGES.length : index;
}
