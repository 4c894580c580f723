// Recognition of changed rows. A notification has only removed and added rows, but to a reader, a sensor's old and
// new row are one row whose value changed.
//
// The key of the results consists of the fewest leading columns that tell all rows apart, not counting measurements.
// Results without a key, such as a sensor's many readings, have no changed rows. The key is inferred from a sample. A
// wrong guess affects only which cells are highlighted, never which rows are shown.

import { isMeasurement, rowKey } from "../rdf/terms.js";

/** Match removed and added rows by key. Return { added, removed, changed }, where `changed` has pairs of [old, new]. */
export function pairRows(variables, sampleRows, removed, added) {
  const key = findKey(variables, sampleRows, [sampleRows, removed, added]);
  if (key === null) return { added, removed, changed: [] };
  const removedByKey = new Map(removed.map(row => [rowKey(row, key), row]));
  const [unpaired, changed] = [[], []];
  for (const row of added) {
    const keyValue = rowKey(row, key);
    if (removedByKey.has(keyValue)) changed.push([removedByKey.get(keyValue), row]);
    else unpaired.push(row);
    removedByKey.delete(keyValue);
  }
  return { added: unpaired, removed: [...removedByKey.values()], changed };
}

/** Return the variables whose terms differ between two rows. */
export const changedVariables = (variables, before, after) =>
  variables.filter(name => rowKey(before, [name]) !== rowKey(after, [name]));

/** Return the variables that identify a row within each of `rowSets`, or null. */
function findKey(variables, sampleRows, rowSets) {
  const candidates = variables.filter(name => sampleRows.some(row => row[name] && !isMeasurement(row[name])));
  // With nothing but measurements, the first of several columns may be the key, as the hour is for hourly averages.
  if (candidates.length === 0 && variables.length > 1 && sampleRows.length > 1) candidates.push(variables[0]);
  const isKey = length => rowSets.every(rows => isUnique(rows, candidates.slice(0, length)));
  // More columns tell at least as many rows apart, so the length can be found by bisection.
  let [low, high] = [Math.min(1, candidates.length), candidates.length + 1];
  for (let length = low; low < high; length = (low + high) >> 1) {
    if (isKey(length)) high = length;
    else low = length + 1;
  }
  return low <= candidates.length ? candidates.slice(0, low) : null;
}

function isUnique(rows, key) {
  const keyValues = new Set();
  return rows.every((row, index) => keyValues.add(rowKey(row, key)).size > index);
}
