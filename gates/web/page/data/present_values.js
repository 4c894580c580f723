// Which present values a sensor has, given its properties and the latest readings of its series. Each quantity has one.

import { COORDINATE_PROPERTY } from "../rdf/query_builder.js";
import { readableName } from "../rdf/query_writer.js";
import { termToNumber, termToTimestamp } from "../rdf/terms.js";
import { MAIN_VALUE_PROPERTY, UNIT_PROPERTY } from "../rdf/units.js";
import { isValueProperty } from "./sensor_discovery.js";
import { MAX_SERIES } from "./series_discovery.js";

// The local names of a time that says when the resource's values were measured. Any other time, such as the start of an
// alarm or the last battery change, would make a fresh value look old.
const VALUE_TIME_NAME =
  /^(has|last|date|_)*(result|phenomenon|observ|measur|read|record|report|sampl|updat|modif|chang|generated|value|seen|(time|date|at|ts|when)$)|time_?stamp$/i;

// These take a row of { property, value }. A text is a value only if its property says so, because it could be a remark.
const isUnitRow = ({ property, value }) =>
  value.type !== "bnode" && termToNumber(value) === null && UNIT_PROPERTY.test(property.value);
const isValueRow = ({ property, value }) =>
  termToNumber(value) === null
    ? value.type === "literal" && isValueProperty(property.value)
    : !COORDINATE_PROPERTY.test(property.value);
const isValueTimeRow = ({ property, value }) =>
  termToTimestamp(value) !== null && VALUE_TIME_NAME.test(property.value.replace(/^.*[#/:]/, ""));

/** Return the reading with the latest `timestamp` for each result of `getSubject`. */
export function selectLatest(readings, getSubject) {
  const isLater = (a, b) => (a.timestamp ?? -Infinity) > (b.timestamp ?? -Infinity);
  const groups = [...Map.groupBy(readings, getSubject).values()];
  return groups.map(group => group.reduce((latest, reading) => (isLater(reading, latest) ? reading : latest)));
}

/** Return the unit among the rows of a resource's properties, if there is exactly one. */
export function findOwnUnit(rows) {
  const units = rows.filter(isUnitRow).map(({ value }) => value);
  return new Set(units.map(({ value }) => value)).size === 1 ? units[0] : undefined;
}

/**
 * Return { name, value, unit, time, timestamp } for each present value. A reading also has its `series`, and a value among the
 * resource's properties has its `property` and `isMain`.
 *
 * @param rows The rows of the resource's properties.
 * @param latestReadings The latest reading of each series, in that form.
 */
export function listPresentValues(rows, latestReadings) {
  const readings = selectLatest(latestReadings, ({ series }) => series.subject);
  // A property with the name of a quantity, such as a register's column, must not pass for that quantity's reading.
  const readingNames = readings.map(({ name }) => name.toLowerCase());
  const ownValues = findOwnValues(rows).filter(({ name }) => !readingNames.includes(name.toLowerCase()));
  const mainValues = ownValues.filter(({ isMain }) => isMain);
  const [[main], [reading]] = [mainValues, readings];
  // The main value of a sensor with one quantity is a reading of that quantity, so only the newer of the two is present.
  if (mainValues.length !== 1 || readings.length !== 1 || (reading.name && !main.time))
    return [...readings, ...ownValues];
  const isCurrent = !main.time || !(reading.timestamp > main.timestamp);
  return [isCurrent ? main : reading, ...ownValues.filter(value => value !== main)];
}

/** Return a resource's own values. Its unit is that of its main value, and says nothing about its floor or its battery. */
function findOwnValues(rows) {
  const valueRows = [...Map.groupBy(rows.filter(isValueRow), ({ property }) => property.value).values()]
    .filter(column => column.every(({ value }) => value.value === column[0].value.value))
    .map(([row]) => row);
  const [time] = rows
    .filter(isValueTimeRow)
    .map(({ value }) => value)
    .sort((a, b) => termToTimestamp(b) - termToTimestamp(a));
  return valueRows.slice(0, MAX_SERIES).map(({ property, value }) => {
    const isMain = MAIN_VALUE_PROPERTY.test(property.value);
    const unit = isMain ? findOwnUnit(rows) : undefined;
    const name = readableName(property.value);
    return { property: property.value, name, value, time, timestamp: termToTimestamp(time), isMain, unit };
  });
}
