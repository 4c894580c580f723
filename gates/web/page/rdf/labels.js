// Labels of resources. They are fetched from the dataset in batches, and cached. An expired label stays in use until
// the new one has arrived, so that nothing flickers.

import { selectRows } from "../api/broker.js";
import { limitText } from "../ui/format.js";
import { fetchAlarmLabels } from "./alarm_labels.js";
import { isValidIri } from "./prefixes.js";
import { shortName } from "./short_name.js";

const BATCH_DELAY_MS = 150;
const LIFETIME_MS = 30_000;
const BATCH_SIZE = 200;
const MAX_PENDING_IRIS = 2000; // older requests are for rows that are no longer on screen
const MAX_LABELS = 20_000; // in the cache, and in the result of a search
const PREFERRED_LANGUAGES = [...[...navigator.languages, "en"].flatMap(expandLanguage), ""];
const LABEL_PROPERTIES = [
  "http://www.w3.org/2004/02/skos/core#prefLabel",
  "http://www.w3.org/2000/01/rdf-schema#label",
  "http://schema.org/name",
  "https://schema.org/name",
  "http://xmlns.com/foaf/0.1/name",
  "http://purl.org/dc/terms/title",
  "http://purl.org/dc/elements/1.1/title",
].map(iri => `<${iri}>`);
export const isLabelProperty = iri => LABEL_PROPERTIES.includes(`<${iri}>`);
export const LABEL_PATH = LABEL_PROPERTIES.join("|");
export const LABEL_PATTERN = `VALUES ?property { ${LABEL_PROPERTIES.join(" ")} }
  { ?resource ?property ?label } UNION { GRAPH ?graph { ?resource ?property ?label } }`;

const labelCache = new Map(); // IRI -> { label, property, expiresAt }, oldest first; no label if the IRI has none
const pendingCallbacks = new Map(); // IRI -> callbacks
const renewalsByElement = new WeakMap(); // element -> the function that checks its labels
let batchTimer = null;

/**
 * Call `onLabel` with the label of an IRI, now or later. It is not called if the IRI has no label.
 *
 * If the cached label has expired and turns out to have changed, `onLabel` is called again, and if the label is gone,
 * with the IRI's short name. With `element`, that check is repeated for as long as the element is visible.
 */
export function requestLabel(iri, onLabel, element = null) {
  let shownLabel;
  const onChange = label => {
    if ((label || undefined) === shownLabel) return;
    shownLabel = label || undefined;
    onLabel(label || shortName(iri));
  };
  if (element) renewWhileVisible(element, () => deliverLabel(iri, onChange));
  deliverLabel(iri, onChange);
}

/** While an element is visible, call `onChange` if a label in `labelsByIri`, a Map that it shows, is out of date. */
export function watchLabels(element, labelsByIri, onChange) {
  renewWhileVisible(element, () => {
    for (const [iri, shownLabel] of [...labelsByIri]) deliverLabel(iri, label => label !== shownLabel && onChange());
  });
}

function renewWhileVisible(element, renew) {
  element.toggleAttribute("data-labeled", true);
  renewalsByElement.set(element, renew);
}

/** Return the label of an IRI if it has been fetched, or else null. An expired label is renewed in the background. */
export function cachedLabel(iri) {
  const entry = labelCache.get(iri);
  if (entry && isExpired(entry)) scheduleFetch(iri);
  return entry?.label ?? null;
}

/** Return the IRI of the property that the cached label of an IRI came from, or null. */
export const cachedLabelProperty = iri => labelCache.get(iri)?.property ?? null;

/** Mark all cached labels as expired, and renew those on the screen. */
export function clearLabelCache() {
  for (const entry of labelCache.values()) entry.expiresAt = 0;
  renewVisibleLabels();
}

/** Return whether an entry's time is up, or the clock has been set back since the entry was fetched. */
const isExpired = ({ expiresAt }) => expiresAt <= Date.now() || expiresAt > Date.now() + LIFETIME_MS;

function deliverLabel(iri, onLabel) {
  const entry = labelCache.get(iri);
  if (!entry || isExpired(entry)) scheduleFetch(iri, onLabel);
  onLabel(entry?.label);
}

function scheduleFetch(iri, ...callbacks) {
  if (pendingCallbacks.has(iri)) pendingCallbacks.get(iri).push(...callbacks);
  else pendingCallbacks.set(iri, callbacks);
  if (batchTimer === null) batchTimer = setTimeout(fetchNextBatch, BATCH_DELAY_MS);
}

function renewVisibleLabels() {
  if (document.hidden) return;
  for (const element of document.querySelectorAll("[data-labeled]")) {
    if (!element.closest("[hidden]")) renewalsByElement.get(element)?.();
  }
}

setInterval(renewVisibleLabels, LIFETIME_MS / 3);

/** Fetch the most recently requested labels, because those are the ones on screen. */
async function fetchNextBatch() {
  batchTimer = null;
  const requests = [...pendingCallbacks].slice(-MAX_PENDING_IRIS);
  const batch = new Map(requests.splice(-BATCH_SIZE));
  pendingCallbacks.clear();
  for (const [iri, callbacks] of requests) pendingCallbacks.set(iri, callbacks);
  if (pendingCallbacks.size) batchTimer = setTimeout(fetchNextBatch, BATCH_DELAY_MS);
  const validIris = [...batch.keys()].filter(isValidIri);
  const iris = validIris.map(iri => `<${iri}>`).join(" ");
  const expiresAt = Date.now() + LIFETIME_MS;
  // Renew the entries first, so that a slow or failing request is not repeated at once.
  for (const iri of batch.keys()) if (labelCache.has(iri)) labelCache.get(iri).expiresAt = expiresAt;
  try {
    const rows = await selectRows(`SELECT ?resource ?property ?label { VALUES ?resource { ${iris} } ${LABEL_PATTERN}
      FILTER(isLiteral(?label)) } ORDER BY DESC(?property) ?label`);
    const alarmLabels = await fetchAlarmLabels(validIris);
    const bestRows = new Map([...batch.keys()].map(iri => [iri, null]));
    for (const row of rows) {
      const best = bestRows.get(row.resource.value);
      if (!best || languageRank(row.label) < languageRank(best.label)) bestRows.set(row.resource.value, row);
    }
    for (const [iri, row] of bestRows) {
      const label = row ? limitText(row.label.value) : alarmLabels.get(iri);
      labelCache.delete(iri);
      labelCache.set(iri, { label, property: row?.property.value, expiresAt });
      if (labelCache.size > MAX_LABELS) labelCache.delete(labelCache.keys().next().value);
      for (const onLabel of batch.get(iri)) onLabel(label);
    }
  } catch {
    /* the IRIs are shown with their old labels, or without any */
  }
}

/** Return the IRIs of up to MAX_LABELS resources with a label that contains a lowercase text. */
export async function findByLabel(text) {
  try {
    const rows = await selectRows(`SELECT DISTINCT ?resource { ${LABEL_PATTERN}
      FILTER(CONTAINS(LCASE(STR(?label)), ${JSON.stringify(text)})) } LIMIT ${MAX_LABELS}`);
    return new Set(rows.map(({ resource }) => resource.value));
  } catch {
    return new Set(); // rows are then matched by their values only
  }
}

/** Return the text of the label that suits the user best among some terms, or undefined. */
export function chooseLabel(terms) {
  const labels = terms.filter(term => term?.type === "literal");
  const [label] = labels.sort((a, b) => languageRank(a) - languageRank(b) || a.value.localeCompare(b.value));
  return label && limitText(label.value);
}

/** Rank a label by the user's language preferences. Lower is better. */
export function languageRank(label) {
  const tag = (label["xml:lang"] ?? "").toLowerCase();
  const variants = `${tag.split("-")[0]}-*`;
  const index = PREFERRED_LANGUAGES.findIndex(range => range === tag || range === variants);
  return index < 0 ? PREFERRED_LANGUAGES.length : index;
}

/** List the tags that suit a reader of a language, the best first. For zh-TW, these are zh-tw, zh-hant, zh and zh-*. */
function expandLanguage(tag) {
  const [language] = tag.split("-");
  let script;
  try {
    ({ script } = new Intl.Locale(tag).maximize());
  } catch {
    /* some systems report a malformed tag, such as en-US@posix */
  }
  return [tag, `${language}-${script}`, language, `${language}-*`].map(range => range.toLowerCase());
}
