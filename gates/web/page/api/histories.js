// Requests for the histories that the broker records. Errors are thrown as in broker.js.

import { encodeParameters, get, postForm } from "./broker.js";
import { parseResponse } from "./connection_error.js";
import { paths } from "./settings.js";

const TIMEOUT_MS = 90_000; // a connection can die without closing
const MAX_URL_PARAMETER_BYTES = 7600; // nginx refuses a request line of more than 8 KB by default
const RESULTS_TYPE = "application/sparql-results+json";

const withTimeout = signal => AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)].filter(Boolean));

/** Fetch the descriptions of the histories. With `key`, a term in N-Triples, fetch only those that have that key. */
export async function fetchHistories(signal, key = null) {
  const { text } = await get(paths.history, "application/json", key ? { key: [key] } : {}, withTimeout(signal));
  return parseResponse(text).histories;
}

/**
 * Fetch rows of a history. Each member of `parameters` is a value or a list of values, and is left out if it is null.
 *
 * @returns The `variables` and `rows`, the `cursor` for the parameter `after`, whether `limit` has cut off rows
 *   (`hasMore`), the broker's `warning`, and the `missingPeriods` that the broker lacks, each [start, end] in
 *   milliseconds, where either can be infinite.
 */
export async function fetchHistoryRows(name, parameters, signal) {
  const path = `${paths.history}/${encodeURIComponent(name)}`;
  const lists = Object.fromEntries(Object.entries(parameters).map(([key, value]) => [key, [value ?? []].flat()]));
  const { text, headers, warning } =
    parameters.keys || encodeParameters(lists).length > MAX_URL_PARAMETER_BYTES
      ? await postForm(`${path}/query`, RESULTS_TYPE, lists, withTimeout(signal))
      : await get(path, RESULTS_TYPE, lists, withTimeout(signal));
  const { head, results } = parseResponse(text);
  return {
    variables: head.vars,
    rows: results.bindings,
    warning,
    cursor: headers.get("Triplewire-Cursor"),
    hasMore: headers.has("Triplewire-Next-Page"),
    missingPeriods: headers.get("Triplewire-Missing")?.split(",").map(parsePeriod) ?? [],
  };
}

/** Convert a time from a history to milliseconds since 1970. The fraction keeps the microseconds. */
export function parseTime(text) {
  const [, microseconds = 0] = /\.\d{3}(\d{3})Z$/.exec(text) ?? [];
  return Date.parse(text) + microseconds / 1000;
}

/** Convert milliseconds since 1970 to a parameter, which is left out for an open end. */
export const toParameter = time => (Number.isFinite(time) ? new Date(time).toISOString() : null);

function parsePeriod(text) {
  const [start, end] = text.trim().split("/");
  return [start === ".." ? -Infinity : parseTime(start), end === ".." ? Infinity : parseTime(end)];
}
