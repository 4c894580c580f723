// Requests for one aggregate of a history, whose rows also say how many readings are behind each value.

import { fetchHistoryRows } from "../api/histories.js";
import { rowKey, termToNumber } from "../rdf/terms.js";

/** The key of a row's number of readings, which for a group are those of all its keys. No column can have this name. */
export const READING_COUNT = Symbol("reading count");

/** Fetch rows as `fetchHistoryRows` does, and give each its READING_COUNT. */
export async function fetchCountedRows(name, parameters, signal) {
  const fetchRows = changes => fetchHistoryRows(name, { ...parameters, ...changes }, signal);
  const { aggregates: aggregate, combine, every } = parameters;
  if (!combine || combine === "sum") {
    const response = await fetchRows({ aggregates: aggregate === "count" ? aggregate : `${aggregate},count` });
    for (const row of response.rows) row[READING_COUNT] = termToNumber(row.count);
    return response;
  }
  // The broker combines all columns in the same way, so the sum of the counts needs a request of its own.
  const response = await fetchRows({});
  const { variables, rows } = await fetchRows({ aggregates: "count", combine: "sum", fill: null });
  const idColumns = variables.slice(0, variables.indexOf("time") + (every ? 1 : 0));
  const countsById = new Map(rows.map(row => [rowKey(row, idColumns), termToNumber(row.count)]));
  for (const row of response.rows) row[READING_COUNT] = countsById.get(rowKey(row, idColumns)) ?? 0;
  return response;
}
