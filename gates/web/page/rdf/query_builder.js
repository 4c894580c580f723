// Generation of readable queries from the dataset's statistics, for users who do not know SPARQL or are learning it.

import { isBrokerPrefix, knownPrefixes } from "./prefixes.js";
import { QueryWriter, RDF_TYPE, readableName } from "./query_writer.js";
import { termToNumber, termToTimestamp } from "./terms.js";
import { tokenize, upperText, usedPrefixes } from "./tokenizer.js";
import { unitSymbol } from "./units.js";

const SOSA = "http://www.w3.org/ns/sosa/";
const QUDT = "http://qudt.org/schema/qudt/";
const LABEL_PROPERTY = /(rdf-schema#label|core#prefLabel)$/;
export const COORDINATE_PROPERTY = /[#/:](lat|latitude|lon|long|lng|longitude|alt)$/i;
const MAX_LISTED_VALUES = 100;
const MAX_COLUMNS = 8;
const MAX_ROWS = 5000;
export const MAX_SORTED_ROWS = 100_000; // above this, a list shows any rows, because the first ones take a scan
const MAX_CHART_ROWS = 50_000;

/**
 * Build a query for the instances of a class, with a column for each mostly single-valued property.
 *
 * The third argument is the result of `fetchClassProperties`, and `location` is that of `locatePattern`.
 */
export function buildClassQuery(classIri, totalInstances, { properties, sampleSize }, location) {
  const writer = new QueryWriter();
  const subject = writer.variable(classIri);
  const hasNamedInstances = properties.every(({ instance }) => instance?.type === "uri"); // which are shown by their labels
  const columns = properties
    .filter(({ iri }) => iri !== RDF_TYPE && !(hasNamedInstances && LABEL_PROPERTY.test(iri)))
    .filter(({ instanceCount, valueCount }) => valueCount <= 1.5 * instanceCount)
    .sort((a, b) => b.instanceCount - a.instanceCount || columnRank(a) - columnRank(b))
    .slice(0, MAX_COLUMNS)
    .sort((a, b) => columnRank(a) - columnRank(b))
    .map(property => ({ ...property, variable: writer.variable(property.iri) }));
  const required = columns.filter(({ instanceCount }) => instanceCount === sampleSize);
  const optional = columns.filter(({ instanceCount }) => instanceCount < sampleSize);
  const patterns = [
    `${subject} a ${writer.iri(classIri)}${required.map(({ iri, variable }) => ` ;\n  ${writer.iri(iri)} ${variable}`).join("")} .`,
    ...optional.map(({ iri, variable }) => `OPTIONAL { ${subject} ${writer.iri(iri)} ${variable} }`),
  ];
  // Events are listed newest first. Other resources are not sorted by time, because each change would move their row.
  const isEvent = /(observation|measurement|reading|event)$/i.test(classIri);
  const time = isEvent && required.find(({ example }) => termToTimestamp(example) !== null)?.variable;
  return writer.select(
    readableName(classIri),
    [distinctKeyword(location), subject, ...columns.map(({ variable }) => variable)],
    writer.inLocation(location, patterns),
    [
      time ? `ORDER BY DESC(${time}) ${subject}` : orderClause(subject, totalInstances),
      limitClause(totalInstances, isEvent),
    ],
  );
}

/** Build a query for the subjects and values of a property. */
export function buildPropertyQuery(iri, tripleCount, location) {
  const writer = new QueryWriter();
  const [subject, value] = [writer.variable("resource"), writer.variable(iri)];
  return writer.select(
    readableName(iri),
    [distinctKeyword(location), subject, value],
    writer.inLocation(location, [`${subject} ${writer.iri(iri)} ${value} .`]),
    [orderClause(subject, tripleCount), limitClause(tripleCount)],
  );
}

/** Build a query for the triples of a property, which the Graph view can draw. */
export function buildLinksQuery(iri, tripleCount, location) {
  const writer = new QueryWriter();
  const triple = `?from ${writer.iri(iri)} ?to`;
  return writer.construct(readableName(iri), triple, writer.inLocation(location, [triple]), [limitClause(tripleCount)]);
}

/** Build a query for the latest SOSA observations, given the IRIs of their sensors and observed properties. */
export function buildObservationQuery(title, sensors, properties, observationCount) {
  const writer = new QueryWriter();
  const sosa = name => writer.iri(SOSA + name);
  const restrict = (variable, iris) =>
    iris.length <= MAX_LISTED_VALUES && `FILTER(${variable} IN (${iris.map(iri => writer.iri(iri)).join(", ")}))`;
  return writer.select(
    title,
    ["?sensor", "?value", "?unit", "?property", "?time"],
    [
      `?observation ${sosa("madeBySensor")} ?sensor ; ${sosa("observedProperty")} ?property ;`,
      `  ${sosa("hasSimpleResult")} ?value ; ${sosa("resultTime")} ?time .`,
      `OPTIONAL { ?observation ${sosa("hasResult")}/${writer.iri(`${QUDT}unit`)} ?unit }`,
      restrict("?sensor", sensors),
      restrict("?property", properties),
    ],
    ["ORDER BY DESC(?time) ?sensor ?property", observationCount > MAX_CHART_ROWS && `LIMIT ${MAX_CHART_ROWS}`],
  );
}

const distinctKeyword = ({ inNamedGraphs }) => inNamedGraphs && "DISTINCT"; // two graphs can have the same triple
/** Write the clause that sorts a list by a variable, or the comment that says why it is not sorted. */
export const orderClause = (variable, rowCount) =>
  rowCount > MAX_SORTED_ROWS
    ? `# Not sorted, because ORDER BY ${variable} would read all matches.`
    : `ORDER BY ${variable}`;
const limitClause = (rowCount, keepsGrowing = false) => (keepsGrowing || rowCount > MAX_ROWS) && `LIMIT ${MAX_ROWS}`;

/** Rank a column for display. Values and their units come first, so that they are visible on a phone. */
function columnRank({ iri, example }) {
  if (COORDINATE_PROPERTY.test(iri)) return 4;
  if (termToNumber(example) !== null) return 0;
  if (example?.type === "uri" && unitSymbol(example.value)) return 1;
  return termToTimestamp(example) !== null ? 2 : 3;
}

/** Return PREFIX declarations for those of the given prefixes that the page knows and the broker does not. */
export const prefixDeclarations = prefixes =>
  prefixes
    .filter(prefix => knownPrefixes().has(prefix) && !isBrokerPrefix(prefix))
    .map(prefix => `PREFIX ${prefix}: <${knownPrefixes().get(prefix)}>\n`)
    .join("");

/** Return the prefixes that a text uses but does not declare. A declaration counts even before its IRI is typed. */
export function findUndeclaredPrefixes(sparql) {
  const tokens = tokenize(sparql);
  const declared = new Set(
    tokens.flatMap((token, index) =>
      upperText(token) === "PREFIX" && tokens[index + 1]?.kind === "pname" ? [tokens[index + 1].text.slice(0, -1)] : [],
    ),
  );
  return [...usedPrefixes(sparql)].filter(prefix => !declared.has(prefix));
}
