// Discovery of a resource's time series from the shape of its readings.
//
// A reading is a node that is linked to the resource in either direction, and has a time and a value. One of them may
// be a step further away, as with sosa:hasResult. For each link, a sample of the nodes shows which property paths lead
// to the time and the values, and which are dimensions: terms that many readings share, such as the observed property
// or the unit. Each value, with each combination of dimensions, is one series:
//
//   { key, link, nameIri, timePath, valuePath, dimensions: [{ path, term, isUnit }], unit, hasDates, allowsText,
//     count, hasNumbers, spanMs }
//
// Any number is a value. A text or a boolean is one only if its property is named so, because it could be a remark.
//
// The shape alone does not make a node a reading, because an invoice or a file also has a time and a number. Its class,
// its link or its properties must say that it is an observation. Only a sensor's readings can be in any vocabulary. The
// devices that a sensor is linked to are then recognized by their labels or classes.

import { selectRows } from "../api/broker.js";
import { COORDINATE_PROPERTY } from "../rdf/query_builder.js";
import { QueryWriter, RDF_TYPE, group, inGraphsOf, readableName } from "../rdf/query_writer.js";
import { termText } from "../rdf/term_view.js";
import { serializeTerm, termToNumber, termToTimestamp } from "../rdf/terms.js";
import { unitSymbol } from "../rdf/units.js";
import { linkPattern, pathPattern } from "./resource_queries.js";
import { isValueProperty } from "./sensor_discovery.js";

export const MAX_SERIES = 50;
const MAX_LINKS = 30;
const SAMPLE_NODES = 50;
const MAX_SAMPLE_ROWS = 2000;
const OBSERVATION_NAME = /(observation|measurement|reading|madeBySensor|lastKnownValue)s?$/i;
const OBSERVATION_PROPERTY = /(\/sosa\/(resultTime|phenomenonTime|has(Simple)?Result)|saref.*\/hasTimestamp)$/;
const BROKER_PROPERTY = /^urn:triplewire:/; // an alarm has a time and a value too, but is no reading
const DEVICE_CLASS = /(sensor|device|meter|setpoint|station|equipment)$|brickschema\.org/i;
const LABEL_PROPERTY = /[#/](label|prefLabel|name|title)$/;
const DIMENSION_PROPERTY = /(property|parameter|metric|quantity|kind|sensor|madeBy|featureOfInterest)$/i;
export const UNIT_PROPERTY = /[#/:]((has)?units?(Code|Text|OfMeasure)?|uom|isMeasuredIn)$/i;
const STATIC_TIME_PROPERTY = /(install|commission|calibrat|manufactur|built|birth|expir)/i;

// These take a row of { property, value }.
export const isUnitRow = ({ property, value }) =>
  value.type !== "bnode" &&
  termToNumber(value) === null &&
  (UNIT_PROPERTY.test(property.value) || (value.type === "uri" && unitSymbol(value.value) !== null));
export const isNumberRow = ({ property, value }) =>
  termToNumber(value) !== null && !COORDINATE_PROPERTY.test(property.value);
export const isTimeRow = ({ property, value }) =>
  termToTimestamp(value) !== null && !STATIC_TIME_PROPERTY.test(property.value.split(/[#/]/).at(-1));

const isValuePath = path => path.every(iri => isValueProperty(iri) || /result$/i.test(iri));
export const isValueRow = row =>
  isNumberRow(row) || (row.value.type === "literal" && isValuePath(row.path ?? [row.property.value]));

/** Fetch the series behind the links of a resource, in a stable order. `isSensor` says that the resource is a sensor. */
export async function discoverSeries(links, isSensor, signal) {
  const seriesByKey = new Map();
  const candidates = links.filter(({ property }) => property !== RDF_TYPE && !BROKER_PROPERTY.test(property));
  for (const link of candidates.slice(0, MAX_LINKS)) {
    for (const shape of await fetchShapes(link, isSensor, signal)) {
      for (const series of await fetchSeries(link, shape, signal)) {
        // Two links can lead to the same readings, as sosa:madeBySensor and sosa:madeObservation do.
        if (series.count > (seriesByKey.get(series.key)?.count ?? 0)) seriesByKey.set(series.key, series);
      }
    }
  }
  return [...seriesByKey.values()].sort((a, b) => a.key.localeCompare(b.key));
}

/** Fetch rows of { reading, property, value, path } for some of a link's nodes, or for their values of the property `step`. */
async function fetchSample(link, step, signal) {
  const writer = new QueryWriter();
  const nodes = inGraphsOf(link, [linkPattern(writer, link), step && pathPattern(writer, [step], "?node")]);
  const rows = await selectRows(
    writer.select(
      "Sample",
      ["DISTINCT ?reading ?property ?value"],
      [
        `{ SELECT ?reading ?node ${group(nodes)} LIMIT ${SAMPLE_NODES} }`,
        ...inGraphsOf(link, [`${step ? "?node" : "?reading"} ?property ?value`]),
      ],
      [`LIMIT ${MAX_SAMPLE_ROWS}`],
    ),
    signal,
  );
  return rows
    .filter(({ value }) => value.value !== link.iri)
    .map(row => ({ ...row, path: [step, row.property.value].filter(Boolean) }));
}

/** Return whether a link leads to readings, given the rows of its sample. */
function leadsToReadings(link, rows, isSensor) {
  const hasProperty = pattern => rows.some(({ property }) => pattern.test(property.value));
  const classes = rows.filter(({ property }) => property.value === RDF_TYPE).map(({ value }) => value.value);
  const leadsToSensor = !link.isIncoming && /sensor$/i.test(link.property);
  const hasObservationName = [link.property, ...classes].some(iri => OBSERVATION_NAME.test(iri));
  if (!leadsToSensor && hasObservationName) return true;
  if (classes.some(iri => DEVICE_CLASS.test(iri))) return false;
  if (!leadsToSensor && hasProperty(OBSERVATION_PROPERTY)) return true;
  return isSensor && !hasProperty(LABEL_PROPERTY) && rows.some(row => isTimeRow(row) || isNumberRow(row));
}

/** Fetch a { valuePath, timeRow, dimensionRows } for each value that the readings of a link have. */
async function fetchShapes(link, isSensor, signal) {
  const rows = await fetchSample(link, null, signal);
  if (!leadsToReadings(link, rows, isSensor)) return [];
  const columns = groupByPath(rows.filter(({ property }) => property.value !== RDF_TYPE));
  const dimensionRows = columns.filter(isDimension).map(([row]) => row);
  const hasOwn = (reading, test) => rows.some(row => row.reading.value === reading.value && test(row));
  for (const [{ reading, property, value }] of columns.filter(column => !isDimension(column))) {
    if (value.type === "literal" || (hasOwn(reading, isTimeRow) && hasOwn(reading, isValueRow))) continue;
    const nestedRows = await fetchSample(link, property.value, signal);
    columns.push(...groupByPath(nestedRows));
  }
  const firstRows = test => columns.filter(column => column.some(test)).map(column => column.find(test));
  const [timeRow] = columns.map(column => column.filter(isTimeRow)).sort((a, b) => b.length - a.length)[0] ?? [];
  if (!timeRow) return [];
  return firstRows(isValueRow)
    .slice(0, MAX_SERIES + 1)
    .map(({ path }) => ({
      valuePath: path,
      timeRow,
      dimensionRows: [
        ...firstRows(isUnitRow).filter(row => row.path.length > 1 && row.path[0] === path[0]),
        ...dimensionRows,
      ],
    }));
}

const groupByPath = rows =>
  [...Map.groupBy(rows, ({ path }) => path.join(" "))]
    .sort(([a], [b]) => a.localeCompare(b))
    .map(([, column]) => column);

function isDimension(column) {
  const [{ property, value }] = column;
  if (column.some(row => row.value.type === "bnode") || value.datatype) return false;
  if (isUnitRow(column[0]) || DIMENSION_PROPERTY.test(property.value)) return true;
  return (
    value.type === "uri" &&
    !/(time|result|value)$/i.test(property.value) &&
    2 * new Set(column.map(row => row.value.value)).size <= column.length
  );
}

async function fetchSeries(link, { valuePath, timeRow, dimensionRows }, signal) {
  const writer = new QueryWriter();
  const variables = dimensionRows.map((_, index) => `?dimension${index}`);
  const allowsText = isValuePath(valuePath);
  const patterns = inGraphsOf(link, [
    linkPattern(writer, link),
    pathPattern(writer, timeRow.path, "?time"),
    pathPattern(writer, valuePath, "?value"),
    `FILTER(${allowsText ? "isLiteral" : "isNumeric"}(?value))`,
    ...dimensionRows.map(({ path }, index) => `OPTIONAL { ${pathPattern(writer, path, variables[index])} }`),
  ]);
  const rows = await selectRows(
    writer.select(
      "Series",
      [
        ...variables,
        "(COUNT(DISTINCT ?reading) AS ?count) (MIN(?time) AS ?first) (MAX(?time) AS ?last)",
        "(SUM(IF(isNumeric(?value), 1, 0)) AS ?numbers)",
      ],
      patterns,
      variables.length
        ? [`GROUP BY ${variables.join(" ")} ORDER BY ${variables.join(" ")} LIMIT ${MAX_SERIES + 1}`]
        : [],
    ),
    signal,
  );
  // Links such as ex:indoor and ex:outdoor say what was measured, so their readings are different series.
  const nameIri =
    link.isIncoming || /[#/:](has|made|makes)?(observation|measurement|reading)s?$/i.test(link.property)
      ? null
      : link.property;
  return rows.map(row => {
    const dimensions = dimensionRows.map((sample, index) => ({
      path: sample.path,
      term: row[`dimension${index}`],
      isUnit: isUnitRow(sample),
    }));
    return {
      key: [nameIri, ...dimensions.map(({ term }) => term && serializeTerm(term)), ...valuePath].join(" "),
      link,
      nameIri,
      valuePath,
      timePath: timeRow.path,
      dimensions,
      unit: dimensions.find(({ isUnit, term }) => isUnit && term)?.term,
      hasDates: !timeRow.value.value.includes("T"),
      allowsText,
      count: Number(row.count.value),
      hasNumbers: Number(row.numbers.value) > 0,
      spanMs: termToTimestamp(row.last) - termToTimestamp(row.first),
    };
  });
}

/** Give each series a name, which may be empty. The resource's own unit applies if all series measure the same thing. */
export function describeSeries(allSeries, ownUnit) {
  const hasOneQuantity = new Set(allSeries.map(({ link }) => link)).size === allSeries.length;
  return allSeries.map(series => {
    const differs = ({ path, term }) =>
      allSeries.some(({ dimensions }) =>
        dimensions.some(other => other.path.join() === path.join() && other.term?.value !== term?.value),
      );
    const named = series.dimensions.filter(
      dimension => !dimension.isUnit && (differs(dimension) || /property$/i.test(dimension.path[0])),
    );
    const words = [
      ...(named.length ? named : series.dimensions.filter(differs)).map(({ term }) => termText(term)),
      ...[series.nameIri, ...series.valuePath]
        .filter(Boolean)
        .map(readableName)
        .filter(name => !["Value", "Result"].includes(name)),
    ];
    return {
      ...series,
      name: words.filter(Boolean).join(" · "),
      unit: series.unit ?? (hasOneQuantity ? ownUnit : undefined),
    };
  });
}
