// The queries of the list of devices.
//
// The subscriptions name their predicates, and do not sort. So a new reading affects only the subscription to the
// readings, for which the broker joins that one reading. Labels and places are not sent again.

import { selectRows } from "../api/broker.js";
import { inAnyGraph } from "../data/dataset_statistics.js";
import { DATA_GRAPH_FILTER } from "../rdf/derived_graphs.js";
import { LABEL_PATH } from "../rdf/labels.js";
import { isValidIri, knownPrefixes } from "../rdf/prefixes.js";
import { INPUT_READING_LINK, findBase } from "./reading_vocabulary.js";

export const MAX_READINGS = 50_000;
const MAX_SCANNED_TRIPLES = 300_000;
const MAX_BASES = 10;
const MAX_PLACE_LINKS = 10;
const DEFAULT_BASE = "http://example.org/";
// The local names of the properties that give a device's place, from the most specific. ^ marks a link from the place.
const PLACE_LINKS = [
  /^(has|in)?_?room(_?name)?$/i,
  /^((has|in)?_?(location|place|space)(_?name)?|(is)?_?(located|contained)?_?in|isPointOf|isHostedBy)$/i,
  /^\^(isLocationOf|hasPoint|hosts|contains(Element)?|has_?(device|sensor))$/i,
  ...["zone|area", "floor", "building", "site"].map(names => new RegExp(`^(has|in)?_?(${names})(_?name)?$`, "i")),
];

const rankPlaceLink = ({ iri, isIncoming }) =>
  PLACE_LINKS.findIndex(pattern => pattern.test((isIncoming ? "^" : "") + iri.slice(findBase(iri).length)));
/** Return whether a link from a device, { iri, isIncoming }, leads to the device's place. */
export const isPlaceLink = link => rankPlaceLink(link) >= 0;
const union = patterns => patterns.map(pattern => `{ ${pattern} }`).join(" UNION ");

/**
 * Find out how the dataset describes its devices.
 *
 * @returns The `bases` that have readings, the `placeLinks`, each { iri, isIncoming } with the best first, and whether
 *   there are too many readings to list them all (`isTooLarge`).
 */
export async function fetchLayout(signal) {
  const scan = pattern => `{ SELECT ?iri { ${pattern} } LIMIT ${MAX_SCANNED_TRIPLES} }`;
  const rows = await selectRows(
    `SELECT DISTINCT ?iri { ${scan("?s ?iri ?o")} UNION ${scan(`GRAPH ?graph { ?s ?iri ?o } ${DATA_GRAPH_FILTER}`)} }`,
    signal,
  );
  // In a large dataset, the scan can miss the readings, so the usual base is always tried.
  const usualLink = `${knownPrefixes().get("ex") ?? DEFAULT_BASE}reading`;
  const iris = [...new Set([usualLink, ...rows.map(({ iri }) => iri.value).sort()])].filter(isValidIri);
  const candidates = iris.filter(iri => INPUT_READING_LINK.test(iri)).map(findBase);
  const bases = [];
  let readingCount = 0;
  for (const base of candidates.slice(0, MAX_BASES)) {
    const count = await countReadings(base, signal);
    if (count > 0) bases.push(base);
    readingCount += count;
  }
  const placeLinks = iris
    .flatMap(iri => [false, true].map(isIncoming => ({ iri, isIncoming })))
    .filter(isPlaceLink)
    .sort((a, b) => rankPlaceLink(a) - rankPlaceLink(b));
  return { bases, placeLinks: placeLinks.slice(0, MAX_PLACE_LINKS), isTooLarge: readingCount > MAX_READINGS };
}

async function countReadings(base, signal) {
  const pattern = `?device <${base}reading> ?reading . ?reading <${base}property> ?property`;
  const readings = `SELECT ?reading { ${inAnyGraph(pattern)} } LIMIT ${MAX_READINGS + 1}`;
  const [{ count }] = await selectRows(`SELECT (COUNT(*) AS ?count) { ${readings} }`, signal);
  return Number(count.value);
}

/** Write the filter that leaves out the devices without an open alarm, if there are too many to list. */
const filterDevices = ({ isTooLarge }) =>
  isTooLarge ? `FILTER EXISTS { ${inAnyGraph("?device <urn:triplewire:openAlarm> ?alarm")} }` : "";

/** Build the query for the readings of the devices in a result of `fetchLayout`. */
export function buildReadingsQuery(layout) {
  const matchBase = base => `?device <${base}reading> ?reading .
    ?reading <${base}property> ?property ; <${base}value> ?value ; <${base}time> ?time
    OPTIONAL { ?reading <${base}unit> ?unit }`;
  return `SELECT ?device ?property ?value ?unit ?time {
    ${inAnyGraph(union(layout.bases.map(matchBase)))} ${filterDevices(layout)} }`;
}

/**
 * Build the query for what else the list shows. A row has a `label`, or a `place` with the `rank` of its link in the
 * layout, or the `register` of a device, which may never have sent a reading.
 */
export function buildDescriptionsQuery(layout) {
  const { bases, placeLinks } = layout;
  const matchLabel = (subject, label) => inAnyGraph(`${subject} ${LABEL_PATH} ${label}`);
  const matchPlace = ({ iri, isIncoming }, rank) =>
    `{ ${inAnyGraph(`?device ${isIncoming ? "^" : ""}<${iri}> ?place`)} } BIND(${rank} AS ?rank)
    OPTIONAL { ${matchLabel("?place", "?placeLabel")} }`;
  const facts = [
    matchLabel("?device", "?label"),
    inAnyGraph("?device <urn:triplewire:inRegister> ?register"),
    ...placeLinks.map(matchPlace),
  ];
  const readings = inAnyGraph(union(bases.map(base => `?device <${base}reading> ?reading`)));
  const hasSensorIri = bases.map(base => `STRSTARTS(STR(?device), "${base}sensor/")`).join(" || ");
  return `SELECT ?device ?label ?place ?rank ?placeLabel ?register { ${union(facts)}
    FILTER(${hasSensorIri} || EXISTS { ${readings} }) ${filterDevices(layout)} }`;
}
