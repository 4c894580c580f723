// Mapping of CSV rows to RDF. A table with a time and numbers becomes SOSA observations, in the same form as from
// `triplewire history load`. In any other table, each row becomes one resource.

import { detectNumberParsers, isMissingValue, isTimeRole, parseDateTime } from "./csv_columns.js";
import { formatIri } from "../rdf/prefixes.js";

export const ROLES = [
  "name",
  "time",
  "time, month first",
  "number",
  "property",
  "latitude",
  "longitude",
  "text",
  "ignore",
];
const BASE_IRI = "http://example.org/";
const BASE_PREFIX = new Map([[BASE_IRI, "ex"]]);
export const PROLOGUE = `PREFIX ex: <${BASE_IRI}>
PREFIX sosa: <http://www.w3.org/ns/sosa/>
PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
PREFIX wgs: <http://www.w3.org/2003/01/geo/wgs84_pos#>
PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>
`;

/**
 * Create the mapping for a table whose columns have the given roles.
 *
 * @returns `toTriples(row, index)` gives lines of Turtle, and `findProblems(row)` describes the row's invalid values.
 *   If `hasObservations`, `describeObservations(rows)` gives { sensors, properties, count }. Otherwise `classIri` is the
 *   class of the created resources.
 */
export function createMapping(table, roles, title) {
  const { names } = table;
  const columnsWithRole = wanted => roles.flatMap((role, column) => (role === wanted ? [column] : []));
  const [[nameColumn], numberColumns, [propertyColumn], [latitudeColumn], [longitudeColumn], textColumns] = [
    "name",
    "number",
    "property",
    "latitude",
    "longitude",
    "text",
  ].map(columnsWithRole);
  const timeColumns = roles.flatMap((role, column) => (isTimeRole(role) ? [column] : []));
  const hasObservations = timeColumns.length > 0 && numberColumns.length > 0;
  const numberParsers = detectNumberParsers(table);

  const readNumber = (row, column) =>
    column === undefined || isMissingValue(row[column]) ? null : numberParsers[column](row[column]);
  const readTime = (row, column) => parseDateTime(row[column], roles[column] !== "time");
  const hasName = row => nameColumn !== undefined && row[nameColumn].trim() !== "";
  const subjectOf = (row, index) =>
    mintIri(hasName(row) ? row[nameColumn] : `${title} ${hasObservations ? "" : index + 1}`);
  const predicatesAndObjects = row =>
    [
      hasName(row) && `rdfs:label ${quote(row[nameColumn])}`,
      readNumber(row, latitudeColumn) && `wgs:lat ${readNumber(row, latitudeColumn)}`,
      readNumber(row, longitudeColumn) && `wgs:long ${readNumber(row, longitudeColumn)}`,
      ...(hasObservations ? textColumns : [...textColumns, ...columnsWithRole("property")])
        .filter(column => row[column].trim() !== "")
        .map(column => `${mintIri(names[column])} ${quote(row[column])}`),
      ...(hasObservations
        ? []
        : [...numberColumns, ...timeColumns].flatMap(column => {
            const value = isTimeRole(roles[column])
              ? readTime(row, column) && `"${readTime(row, column)}"^^xsd:dateTime`
              : readNumber(row, column);
            return value ? [`${mintIri(names[column])} ${value}`] : [];
          })),
    ].filter(Boolean);
  // The observed property is named by the property column, by the heading of the value's column, or by both.
  const observedProperty = (row, column) =>
    [
      propertyColumn !== undefined && row[propertyColumn],
      (propertyColumn === undefined || numberColumns.length > 1) && names[column],
    ]
      .filter(Boolean)
      .join(" ");

  const toTriples = (row, index) => {
    const subject = subjectOf(row, index);
    const type = hasObservations ? "sosa:Sensor" : mintIri(title);
    const description = `${subject} a ${type}${predicatesAndObjects(row)
      .map(pair => ` ; ${pair}`)
      .join("")} .`;
    if (!hasObservations) return [description];
    const time = readTime(row, timeColumns[0]);
    return [
      description,
      ...numberColumns
        .filter(column => readNumber(row, column))
        .map(column => {
          const property = observedProperty(row, column);
          const id = [nameColumn === undefined ? title : row[nameColumn], property, time.replaceAll(":", "")].join(
            "--",
          );
          return (
            `${mintIri(id)} a sosa:Observation ; sosa:madeBySensor ${subject} ; sosa:observedProperty ${mintIri(property)} ; ` +
            `sosa:resultTime "${time}"^^xsd:dateTime ; sosa:hasSimpleResult ${readNumber(row, column)} .`
          );
        }),
    ];
  };
  const findProblems = row =>
    [
      hasObservations &&
        !readTime(row, timeColumns[0]) &&
        `${names[timeColumns[0]]}: ${row[timeColumns[0]] || "an empty value"} is not a time`,
      ...[...numberColumns, latitudeColumn, longitudeColumn]
        .filter(column => column !== undefined && !isMissingValue(row[column]) && !readNumber(row, column))
        .map(column => `${names[column]}: ${row[column]} is not a number`),
    ].filter(Boolean);
  const toIris = values => [...new Set(values)].map(value => BASE_IRI + percentEncode(value));
  const describeObservations = rows => ({
    sensors: toIris(rows.map(row => (hasName(row) ? row[nameColumn] : title))),
    properties: toIris(rows.flatMap(row => numberColumns.map(column => observedProperty(row, column)))),
    count: rows.length * numberColumns.length,
  });
  return { toTriples, findProblems, hasObservations, describeObservations, classIri: BASE_IRI + percentEncode(title) };
}

/** Percent-encode a value for use in an IRI, so that different values give different IRIs. */
const percentEncode = value =>
  value
    .trim()
    .replace(/[^\p{L}\p{N}_.-]+/gu, unsafe =>
      [...new TextEncoder().encode(unsafe)]
        .map(byte => `%${byte.toString(16).toUpperCase().padStart(2, "0")}`)
        .join(""),
    );
const mintIri = value => formatIri(BASE_IRI + percentEncode(value), BASE_PREFIX);

// Every escape sequence that JSON.stringify writes is also valid in SPARQL.
const quote = value => JSON.stringify(value);
