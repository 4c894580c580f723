// The units of a history's tile. A history stores no units, but the latest readings of its keys have them.

import { selectRows } from "../api/broker.js";
import { MIXED_QUANTITIES_NOTE } from "../charts/value_format.js";
import { inAnyGraph } from "../data/dataset_statistics.js";
import { findBase, findQuantityIndex } from "../devices/reading_vocabulary.js";
import { isValidIri } from "../rdf/prefixes.js";
import { termText } from "../rdf/term_view.js";
import { COUNTING_AGGREGATES } from "./aggregates.js";

const MAX_QUANTITIES = 20;
const MAX_NAMED_SENSORS = 200; // with more, the unit must be that of all sensors that have the quantity

/** The units of the keys of an Excerpt or an Aggregation. */
class KeyUnits {
  /** @param rows The results of `buildUnitQuery`. */
  constructor({ history, keyRows, aggregate }, rows) {
    const index = COUNTING_AGGREGATES.includes(aggregate) ? -1 : findQuantityIndex(history);
    Object.assign(this, { history, rows, suffix: aggregate === "rate" ? "/h" : "" });
    this.quantityColumn = history.key_columns[index];
    this.sensorColumn = history.key_columns[index === 0 ? 1 : 0];
    const keys = index < 0 ? [] : keyRows;
    // A key without a present reading, such as an imported one, does not contradict the others.
    const units = new Set([...rows.map(({ unit }) => this.format(termText(unit))), ...keys.map(this.find, this)]);
    if (rows.length > 0 && rows.every(({ unit }) => unit)) units.delete("");
    const quantities = new Set(keys.map(row => row[this.quantityColumn].value));
    const isUnknown = keys.some(row => !this.find(row));
    const names = [...units].filter(Boolean).sort();
    /** The unit that all keys have, or "". */
    this.shared = units.size === 1 && !(isUnknown && quantities.size > 1) ? [...units][0] : "";
    /** The warning for a chart that has all keys on one axis, or "". */
    this.note = isUnknown && quantities.size > 1 ? MIXED_QUANTITIES_NOTE : "";
    if (names.length > 1) this.note = `Different units share this axis: ${names.join(", ")}.`;
  }

  /** Return the unit of the key in a row, or "" if it is unknown. */
  find(row) {
    const quantity = row[this.quantityColumn]?.value;
    const ofQuantity = this.rows.filter(({ property }) => property.value === quantity);
    const ofSensor = ofQuantity.filter(({ sensor }) => sensor && sensor.value === row[this.sensorColumn]?.value);
    const units = new Set((ofSensor.length ? ofSensor : ofQuantity).map(({ unit }) => termText(unit)));
    if (units.size === 0) return this.format(this.history.units?.[quantity] ?? "");
    return units.size === 1 ? this.format([...units][0]) : "";
  }

  format(unit) {
    return unit && unit + this.suffix;
  }
}

/** Call `onUnits` with the KeyUnits of a HistoryResults, whenever its keys have changed. */
export function watchUnits(results, onUnits) {
  let latestQuery = null;
  results.addEventListener("points", async () => {
    const { excerpt } = results;
    const sparql = buildUnitQuery(excerpt);
    if (sparql === latestQuery) return;
    latestQuery = sparql;
    const rows = sparql ? await selectRows(sparql).catch(() => []) : []; // the chart is of use without a unit too
    if (sparql === latestQuery && results.isLive) onUnits(new KeyUnits(excerpt, rows));
  });
}

/** Build the query for the units of the keys of an Excerpt or an Aggregation. Return null if it can have no unit. */
function buildUnitQuery({ history, keyRows, aggregate }) {
  const index = findQuantityIndex(history);
  if (index < 0 || COUNTING_AGGREGATES.includes(aggregate)) return null;
  const [quantities, sensors] = [index, index === 0 ? 1 : 0].map(position =>
    [...new Set(keyRows.map(row => row[history.key_columns[position]].value))].sort(),
  );
  if (quantities.length === 0 || quantities.length > MAX_QUANTITIES) return null;
  const base = findBase(quantities[0]);
  if (!quantities.every(iri => findBase(iri) === base) || ![...quantities, ...sensors].every(isValidIri)) return null;
  const writeValues = (variable, iris) => `VALUES ${variable} { ${iris.map(iri => `<${iri}>`).join(" ")} }`;
  const namesSensors = sensors.length <= MAX_NAMED_SENSORS;
  const pattern = `${namesSensors ? writeValues("?sensor", sensors) : ""}
    ${writeValues("?property", quantities)} ?sensor <${base}reading> ?reading . ?reading <${base}property> ?property
    OPTIONAL { ?reading <${base}unit> ?unit }`;
  return `SELECT DISTINCT ${namesSensors ? "?sensor" : ""} ?property ?unit { ${inAnyGraph(pattern)} }`;
}
