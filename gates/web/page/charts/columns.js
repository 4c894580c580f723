// The roles that the columns of query results have in a drawing.

import { rowKey, termToNumber, termToTimestamp } from "../rdf/terms.js";
import { findUnitVariable } from "../rdf/units.js";
import { isCoordinateVariable, isShapeLiteral } from "./coordinates.js";
import { isLimitVariable } from "./value_format.js";

const SAMPLE_SIZE = 200;
const IDENTIFIER_WORDS = /^(id|floor|room|zone|sensor|device|channel|year|month|week|day|hour)$/;
const VALUE_WORDS = /^(value|result|reading)$/;
export const COUNT_WORDS = /^(n|count)$/;

/** Return the words of a name in lowercase. */
export const listWords = name => (name.match(/[A-Z]?[a-z]+|[A-Z]+(?![a-z])/g) ?? []).map(word => word.toLowerCase());

/** Return the last word of a variable's name in lowercase: "sensor" for madeBySensor or co2_sensor2. */
export const lastWord = name => listWords(name).at(-1) ?? "";

export const countDistinct = (rows, variables) => new Set(rows.map(row => rowKey(row, variables))).size;

/**
 * Sort variables by their role.
 *
 * @param yearVariable A variable that counts as a time, whatever its datatype.
 * @returns `time`: the variable for a time axis, if any. `numbers`: all numeric variables except coordinates.
 *   `values`: the numbers that are measurements, the likeliest first. `keys`: the variables that say what was measured.
 *   `units`: the variables that hold units. `unitsByValue`: a map from a value's variable to that of its unit.
 *   `limits`: the variables that hold limits.
 */
export function classifyColumns(variables, rows, yearVariable = null) {
  const samples = new Map(variables.map(name => [name, sampleBoundRows(rows, name)]));
  const holdsMostly = (name, test) =>
    2 * samples.get(name).filter(row => test(row[name])).length > samples.get(name).length;
  const candidates = variables.filter(
    name => samples.get(name).length > 0 && !isCoordinateVariable(name) && !holdsMostly(name, isShapeLiteral),
  );
  const times = candidates.filter(
    name => name === yearVariable || holdsMostly(name, term => termToTimestamp(term) !== null),
  );
  const numbers = candidates.filter(
    name => name !== yearVariable && holdsMostly(name, term => termToNumber(term) !== null),
  );
  const units = candidates.filter(name => !numbers.includes(name) && findUnitVariable([name], samples.get(name)));
  const otherNumbers = numbers.every(isLimitVariable) ? numbers : numbers.filter(name => !isLimitVariable(name));
  const measurements = otherNumbers.filter(
    name =>
      !IDENTIFIER_WORDS.test(lastWord(name)) ||
      !samples.get(name).every(row => Number.isInteger(termToNumber(row[name]))),
  );
  const values = measurements.length ? measurements : otherNumbers.slice(-1);
  const keys = candidates.filter(name => ![...times, ...values, ...units].includes(name) && !isLimitVariable(name));
  // In a table of numbers only, such as a histogram, the first column names the rows.
  if (!keys.length && !times.length && !units.length && values.length > 1 && rows.length > 1) keys.push(values.shift());
  const unitsByValue = matchUnits(variables, values, units);
  const rank = name => Number(unitsByValue.has(name)) + Number(VALUE_WORDS.test(lastWord(name)));
  const [time] = times.toSorted((a, b) => countDistinct(samples.get(b), [b]) - countDistinct(samples.get(a), [a]));
  values.sort((a, b) => rank(b) - rank(a));
  return { time, numbers, values, keys, units, unitsByValue, limits: variables.filter(isLimitVariable) };
}

function sampleBoundRows(rows, name) {
  const sample = [];
  for (const row of rows) {
    if (row[name] && sample.push(row) === SAMPLE_SIZE) break;
  }
  return sample;
}

/** Assign each unit to a variable with a name such as ?value, or else to the nearest value on its left. */
function matchUnits(variables, values, units) {
  const unitsByValue = new Map();
  for (const unit of units) {
    const candidates = values.filter(name => !unitsByValue.has(name) && !COUNT_WORDS.test(lastWord(name)));
    const value =
      candidates.find(name => units.length === 1 && VALUE_WORDS.test(lastWord(name))) ??
      candidates.findLast(name => variables.indexOf(name) < variables.indexOf(unit)) ??
      candidates[0];
    if (value) unitsByValue.set(value, unit);
  }
  return unitsByValue;
}
