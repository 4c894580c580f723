// The units that the data states for the keys of a history. A history stores no units, so they come from, in this order:
//
// 1. the column ?unit of a tile's key query;
// 2. the present reading or the observations of the key's sensor and quantity;
// 3. the sensor's own unit, if the history records the sensor's main value and nothing else of the sensor;
// 4. the unit that the history's inputs declare for the quantity;
// 5. for a key without a reading in the dataset, such as a backfilled one, the unit that the quantity's other keys have.

import { selectRows } from "../api/broker.js";
import { fetchHistoryRows } from "../api/histories.js";
import { convertTileUnit, toRateUnit } from "../charts/value_format.js";
import { inAnyGraph } from "../data/dataset_statistics.js";
import { OBSERVATION_UNIT_PATHS } from "../data/series_discovery.js";
import { findBase, findQuantityIndex } from "../devices/reading_vocabulary.js";
import { isValidIri } from "../rdf/prefixes.js";
import { termText } from "../rdf/term_view.js";
import { rowKey, serializeTerm } from "../rdf/terms.js";
import { tokenize } from "../rdf/tokenizer.js";
import { MAIN_VALUE_PROPERTY, UNIT_PROPERTY } from "../rdf/units.js";
import { COUNTING_AGGREGATES } from "./aggregates.js";
import { MAX_LISTED_KEYS } from "./key_selection.js";

const SOSA = "http://www.w3.org/ns/sosa/";
const FORBIDDEN = 403;
export const UNKNOWN_UNIT = "an unknown unit";
const MAX_BASES = 10;
const MAX_SENSORS_PER_QUERY = 500;

/** The units of the series of an Excerpt or an Aggregation. A series is one key, or a group of keys. */
class KeyUnits {
  /** @param keys For each key, its `row`, its `quantity` and its `units`. */
  constructor(labelColumns, keys, isRate) {
    Object.assign(this, { labelColumns, isRate });
    this.keysBySeries = Map.groupBy(keys, ({ row }) => rowKey(row, labelColumns));
    this.hasSeveralQuantities = new Set(keys.map(({ quantity }) => quantity)).size > 1;
  }

  /** Return the distinct units of the series with a row, if any is stated. `tileUnit` is that of its other keys. */
  listUnits(row, tileUnit) {
    const keys = this.findKeys(row);
    if (keys.every(({ units }) => units.length === 0)) return [];
    // A tile has one unit, which says nothing about a further quantity.
    const stated = new Set(keys.filter(({ units }) => units.length > 0).map(({ quantity }) => quantity));
    const assumeUnit = ({ quantity }) =>
      (stated.has(quantity) && convertTileUnit(tileUnit, this.isRate)) || UNKNOWN_UNIT;
    const units = keys.flatMap(key => (key.units.length > 0 ? key.units : [assumeUnit(key)]));
    return [...new Set(units)].sort().sort((a, b) => (a === UNKNOWN_UNIT) - (b === UNKNOWN_UNIT));
  }

  /** Return the keys that the series with a row had when the units were fetched. */
  findKeys(row) {
    return this.keysBySeries.get(rowKey(row, this.labelColumns)) ?? [];
  }
}

/** Fetch the KeyUnits of an Excerpt or an Aggregation, given a row for each of its keys. */
export async function fetchKeyUnits({ history, labelColumns, aggregate }, keyRows, signal) {
  const index = findQuantityIndex(history);
  const sensorColumn = history.key_columns[index === 0 ? 1 : 0];
  const keys = keyRows.map(row => ({
    row,
    sensor: row[sensorColumn],
    quantity: row[history.key_columns[index]]?.value,
  }));
  const statements = await fetchStatements(history, keys, signal).catch(error => {
    if (error.status !== FORBIDDEN) throw error;
    return []; // a client may have the right to read a history, but not to run queries
  });
  const soleKeys = await selectSoleKeys(history, sensorColumn, statements, signal);
  const statementsBySensor = Map.groupBy(statements, ({ sensor }) => sensor.value);
  const statedKeys = keys.map(key => {
    const ofSensor = statementsBySensor.get(key.sensor.value) ?? [];
    const readings = ofSensor.filter(
      ({ isOwn, property }) => !isOwn && (index < 0 || property?.value === key.quantity),
    );
    const sources = [
      key.row.unit ? [key.row] : [],
      readings.filter(({ unit }) => unit),
      ofSensor.filter(({ isOwn }) => isOwn && soleKeys.has(key.sensor.value)),
    ];
    const units = new Set(sources.find(rows => rows.length > 0)?.map(({ unit }) => termText(unit)));
    return { ...key, units: [...units], hasReading: readings.length > 0 };
  });
  const unitsByQuantity = new Map();
  for (const [quantity, group] of Map.groupBy(statedKeys, key => key.quantity)) {
    const units = [...new Set(group.flatMap(key => key.units))];
    unitsByQuantity.set(quantity, quantity && units.length === 1 ? units : []);
  }
  const findUnits = ({ units, quantity, hasReading }) => {
    if (COUNTING_AGGREGATES.includes(aggregate)) return []; // so a count can combine any keys
    if (units.length > 0) return units;
    if (history.units?.[quantity]) return [history.units[quantity]];
    return hasReading ? [] : unitsByQuantity.get(quantity);
  };
  const isRate = aggregate === "rate";
  for (const key of statedKeys) key.units = isRate ? findUnits(key).map(toRateUnit) : findUnits(key);
  return new KeyUnits(labelColumns, statedKeys, isRate);
}

/** Fetch rows of { sensor, property, unit, isOwn } for the sensors of some keys. A reading can lack the unit. */
async function fetchStatements(history, keys, signal) {
  const listIris = values => [...new Set(values)].filter(value => value && isValidIri(value));
  const sensors = listIris(keys.filter(({ sensor }) => sensor.type === "uri").map(({ sensor }) => sensor.value));
  const bases = listIris(listIris(keys.map(({ quantity }) => quantity)).map(findBase)).slice(0, MAX_BASES);
  const patterns = bases.map(
    base => `?sensor <${base}reading> ?reading . ?reading <${base}property> ?property
      OPTIONAL { ?reading <${base}unit> ?unit }`,
  );
  if (recordsMainValue(history)) {
    patterns.push(`?sensor ?link ?unit FILTER(REGEX(STR(?link), "${UNIT_PROPERTY.source}", "i")
      && !isBlank(?unit) && !isNumeric(?unit)) BIND(true AS ?isOwn)`);
    // Without a quantity in the key, a history of observations has all of a sensor's, unless its query names one.
    const takesAny = findQuantityIndex(history) >= 0 || !history.query.includes("observedProperty");
    if (history.query.includes("madeBySensor") && takesAny) {
      const path = OBSERVATION_UNIT_PATHS.map(iris => iris.map(iri => `<${iri}>`).join("/")).join("|");
      patterns.push(`?reading <${SOSA}madeBySensor> ?sensor OPTIONAL { ?reading ${path} ?unit }
        OPTIONAL { ?reading <${SOSA}observedProperty> ?property }`);
    }
  }
  const rows = [];
  for (let start = 0; start < sensors.length && patterns.length > 0; start += MAX_SENSORS_PER_QUERY) {
    const values = sensors.slice(start, start + MAX_SENSORS_PER_QUERY).map(iri => `<${iri}>`);
    const branches = patterns.map(pattern => inAnyGraph(`VALUES ?sensor { ${values.join(" ")} } ${pattern}`));
    const sparql = `SELECT DISTINCT ?sensor ?property ?unit ?isOwn { ${branches.join(" UNION ")} }`;
    rows.push(...(await selectRows(sparql, signal)));
  }
  return rows;
}

/** Return whether a history's query reads its value with a property such as ex:value, and so does not compute it. */
function recordsMainValue({ query, value }) {
  return tokenize(query).some(
    ({ kind, text }, index, tokens) =>
      kind === "variable" &&
      text.slice(1) === value &&
      MAIN_VALUE_PROPERTY.test(tokens[index - 1].text.replace(/>$/, "")),
  );
}

/** Return the Set of those sensors with a unit of their own that have one key in a history. */
async function selectSoleKeys(history, sensorColumn, statements, signal) {
  const sensors = statements.filter(({ isOwn }) => isOwn).map(({ sensor }) => sensor);
  if (history.key.length === 1) return new Set(sensors.map(({ value }) => value));
  const soleIris = new Set();
  // The broker limits the number of a request's parameters.
  for (let start = 0; start < sensors.length; start += MAX_SENSORS_PER_QUERY) {
    const terms = sensors.slice(start, start + MAX_SENSORS_PER_QUERY).map(serializeTerm);
    const parameters = { [sensorColumn]: terms, last: 1, limit: MAX_LISTED_KEYS };
    const { rows } = await fetchHistoryRows(history.name, parameters, signal);
    for (const [iri, group] of Map.groupBy(rows, row => row[sensorColumn].value))
      if (group.length === 1) soleIris.add(iri);
  }
  return soleIris;
}
