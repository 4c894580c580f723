// Requests for the histories that a broker records.

import { HistoryIncomplete } from "./errors.js";
import { EMPTY_LIST, serializeTerm } from "./terms.js";

const POINTS_PER_PAGE = 10_000;
const POINT_OPTIONS = [
  "key",
  "from",
  "to",
  "last",
  "at",
  "every",
  "timezone",
  "align",
  "closed",
  "aggregates",
  "fill",
  "maxHold",
  "restarts",
  "keys",
  "combine",
  "order",
  "onMissing",
];

/** Return the descriptions of the histories. `request(path, headers, options)` sends a request with the token. */
export async function fetchHistories(request) {
  const { histories } = await (await request("/history", { Accept: "application/json" })).json();
  return histories.map(({ name, query, key, key_columns: keyColumns, value, first, last, missing }) => ({
    name,
    query,
    key,
    keyColumns,
    value,
    first: parseTime(first),
    last: parseTime(last),
    missing: missing.map(({ from, to }) => parsePeriod(from, to)),
  }));
}

/** Return points of a history as rows, by default ordered by key and then by time. */
export async function fetchPoints(request, toRow, name, options) {
  if (!/^[\w-]+$/.test(name)) throw new TypeError(`${JSON.stringify(name)} is not the name of a history`);
  const parameters = new URLSearchParams(Object.entries(options).flatMap(serializePointOption));
  if (!options.combine && options.order !== "time") parameters.set("limit", POINTS_PER_PAGE); // others are not paged
  const rows = [];
  const missing = new Set();
  for (;;) {
    const headers = { Accept: "application/sparql-results+json" };
    const response = await (parameters.has("keys") // a query can be too long for a URL
      ? request(`/history/${name}/query`, headers, { method: "POST", body: parameters })
      : request(`/history/${name}?${parameters}`, headers));
    for (const binding of (await response.json()).results.bindings) rows.push(toRow(binding));
    for (const period of response.headers.get("Triplewire-Missing")?.split(",") ?? []) missing.add(period.trim());
    const page = response.headers.get("Triplewire-Next-Page");
    if (!page || (missing.size > 0 && !options.onMissing)) break;
    parameters.set("page", page);
  }
  if (missing.size > 0) {
    const periods = [...missing].map(period => parsePeriod(...period.split("/")));
    if (!options.onMissing) throw new HistoryIncomplete(name, periods);
    options.onMissing(periods);
  }
  return rows;
}

const parseTime = text => (text && text !== ".." ? new Date(text) : null);
const serializeDuration = value => (typeof value === "number" ? `PT${value / 1000}S` : value);
const parsePeriod = (from, to) => ({ from: parseTime(from), to: parseTime(to) });

/** Write one key of a history, or several. A string is bare text, which matches an IRI or a literal. */
function serializeKeys(keys) {
  const list = Array.isArray(keys) || keys instanceof Set ? [...keys] : [keys];
  if (list.length === 0) return [EMPTY_LIST]; // a request without a key would select all keys
  return list.map(key => (typeof key === "string" && /^[^<"]/.test(key) ? key : serializeTerm(key)));
}

/** Convert an option of `points` to pairs of a parameter's name and its value. */
function serializePointOption([name, value]) {
  if (!POINT_OPTIONS.includes(name)) throw new TypeError(`${name} is not one of ${POINT_OPTIONS.join(", ")}`);
  if (value === undefined || value === null || name === "onMissing") return [];
  if (name === "key") {
    if (Object.getPrototypeOf(value) !== Object.prototype) return serializeKeys(value).map(key => [name, key]);
    return Object.entries(value).flatMap(([variable, keys]) =>
      serializeKeys(keys).map(key => [`key_${variable}`, key]),
    );
  }
  if (name === "aggregates" && typeof value !== "string") return [[name, [...value].join(",")]];
  if (name === "every") return [[name, serializeDuration(value)]];
  if (name === "maxHold") return [["max_hold", serializeDuration(value)]];
  // The term of a point's time has the microseconds that its Date lacks.
  return [[name, value instanceof Date ? serializeTerm(value).split('"')[1] : value]];
}
