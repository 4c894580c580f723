// HTTP requests to the broker. An error response is thrown as an Error with the broker's description, `status` and
// `code`, and a missing response as a ConnectionError.

import { formatNumber } from "../ui/format.js";
import { client } from "./client.js";
import { ConnectionError, NO_RESPONSE_MESSAGE, awaitNetwork, parseResponse } from "./connection_error.js";
import { describePasswordProxy } from "./login_requests.js";
import { fetchAsUser } from "./session.js";
import { isValidationEnabled, paths } from "./settings.js";

export const FULL_EVALUATION_PREFIX = "full: "; // precedes the reason why a subscription is not incremental
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024; // a browser tab cannot handle much more
const MAX_PREVIEW_BYTES = 96 * 1024 * 1024; // the updates of an import are only passed on, and not shown
/** Remark on a number of changed triples. The broker counts those of its reports too. */
export const COUNT_REMARK = isValidationEnabled ? " (including any changes of validation reports)" : "";
const DESCRIPTION_TIMEOUT_MS = 15_000;
const RESULT_FORMATS = "application/sparql-results+json, text/turtle;q=0.5";

/** Source of the event "update", which says that an update of this page has changed the data. */
export const ownUpdates = new EventTarget();

/**
 * Send a query. Return { results, text, warning } for SELECT and ASK, and no `results` for CONSTRUCT and DESCRIBE.
 *
 * Aborting `signal` closes the connection, which makes the broker cancel the query.
 */
export async function sendQuery(sparql, parameters = {}, signal = undefined) {
  const { text, type, warning } = await post(
    paths.query,
    "application/sparql-query",
    sparql,
    RESULT_FORMATS,
    parameters,
    signal,
  );
  return type.includes("json") ? { results: JSON.parse(text), text, warning } : { text, warning };
}

/** Send a SELECT query, and return its rows. */
export async function selectRows(sparql, signal = undefined) {
  return (await sendQuery(sparql, {}, signal)).results.results.bindings;
}

/**
 * Send an update. Return { message, hasChanged, isReplayed, added, removed }, where `message` describes its effect.
 *
 * The broker applies updates with the same `key` only once. An error has `mayBeApplied`, the `reason` without
 * that remark, and if the update would add violations, their `results`.
 */
export const sendUpdate = (sparql, parameters = {}, key = undefined) =>
  describeUpdate(client.update(sparql, { parameters, key }));

/** Run a named update of the broker, like `sendUpdate`. */
export const runNamedUpdate = (name, values, key) => describeUpdate(client.run(name, values, { key }));

/** Return { variables, optional }: the names of a named update's values, and of those that may be absent. */
export async function fetchUpdateVariables(name) {
  const url = `${paths.namedUpdates}/${encodeURIComponent(name)}`;
  const { variables, optional = [] } = await getJson(
    url,
    "application/json",
    AbortSignal.timeout(DESCRIPTION_TIMEOUT_MS),
  );
  return { variables, optional };
}

async function describeUpdate(receipt) {
  const { added, removed, notifications, warning } = await receipt.catch(error => {
    const { description = error.message, status, results, mayBeApplied } = error;
    const isLost = error.code === "connection_lost";
    const reason = isLost ? NO_RESPONSE_MESSAGE : description;
    const message = mayBeApplied ? `The update may or may not have been applied: ${reason}` : reason;
    throw Object.assign(new (status === 0 ? ConnectionError : Error)(message), {
      reason,
      status,
      results,
      mayBeApplied,
    });
  });
  const advice = warning ? `. Warning: ${warning}` : "";
  if (added !== 0 || removed !== 0) ownUpdates.dispatchEvent(new Event("update"));
  if (added === null) return { message: `Update done${advice}`, hasChanged: true };
  const hasChanged = added + removed > 0;
  const summary = hasChanged
    ? `Done: ${formatNumber(added)} added, ${formatNumber(removed)} removed${COUNT_REMARK}`
    : "Nothing changed: the update matched nothing, or the dataset was already as it asks";
  return {
    message:
      summary + (hasChanged && notifications !== null ? `, ${formatNumber(notifications)} notified` : "") + advice,
    hasChanged,
    isReplayed: notifications === null,
    added,
    removed,
  };
}

/**
 * Add an RDF document to the default graph (SPARQL 1.1 Graph Store HTTP Protocol, 5.5), and return the broker's warning.
 *
 * Pass `{}` as `graph` for a dataset, which names its own graphs. The broker applies uploads with the same `key` once.
 */
export async function uploadRdf(body, mediaType, key, graph = { default: [""] }) {
  const headers = { "Content-Type": mediaType, Accept: "application/json", "Idempotency-Key": key };
  return (await request(buildUrl(paths.graphs, graph), { method: "POST", headers, body })).warning;
}

/** Fetch the broker's explanation of how it would evaluate a subscription to a query. */
export function explainQuery(sparql) {
  return postForJson(paths.explain, "application/sparql-query", sparql, {});
}

/** Fetch the steps of a query's WHERE clause. */
export function explainPatterns(sparql, signal) {
  return postForJson(`${paths.explain}/patterns`, "application/sparql-query", sparql, {}, signal);
}

/** Fetch the proof of a triple in the syntax of N-Triples. `graph` is the IRI of a named graph, or undefined. */
export function explainTriple(triple, graph, signal) {
  const form = new URLSearchParams({ triple, graph: graph ?? "" });
  return postForJson(`${paths.explain}/why`, "application/x-www-form-urlencoded", String(form), {}, signal);
}

/** Fetch the queries for what an update would remove. The broker only parses the update. */
export function explainRemovals(sparql, parameters, signal) {
  return postForJson(`${paths.explain}/removals`, "application/sparql-update", sparql, parameters, signal);
}

/**
 * Have the broker draft a mapping for a table file, and return the preview. The broker stores nothing.
 *
 * With `withUpdates`, the preview also has the SPARQL updates that import the file.
 */
export async function previewFile(file, corrections, withUpdates, signal) {
  const parameters = { name: [file.name], corrections: [JSON.stringify(corrections)], updates: [withUpdates] };
  const headers = { "Content-Type": "application/octet-stream", Accept: "application/json" };
  const options = { method: "POST", headers, body: file, signal };
  const { text } = await request(buildUrl(paths.filePreview, parameters), options, MAX_PREVIEW_BYTES);
  return parseResponse(text);
}

/** Have the broker read a profile, given the texts of its files by name. Return { name, updates, queries }. */
export const describeProfile = files => postForJson(paths.jsap, "application/json", JSON.stringify({ files }), {});

/** Have the broker bind the `values` of an `operation`, { kind, name, values }. Return { sparql, graphs }. */
export const bindProfileOperation = (files, operation) =>
  postForJson(paths.jsap, "application/json", JSON.stringify({ files, operation }), {});

async function postForJson(path, contentType, body, parameters, signal = undefined) {
  const { text } = await post(path, contentType, body, "application/json", parameters, signal);
  return parseResponse(text);
}

export async function getJson(path, accept = "application/json", signal = undefined) {
  return parseResponse((await get(path, accept, {}, signal)).text);
}

export async function getText(path, accept) {
  return (await get(path, accept)).text;
}

/** Send a GET request, and return { text, type, headers, warning }. `parameters` maps names to lists of values. */
export async function get(path, accept, parameters = {}, signal = undefined) {
  // The browser's cache would keep the data beyond the login.
  return request(buildUrl(path, parameters), { headers: { Accept: accept }, signal, cache: "no-store" });
}

/** Send `parameters`, as for `get`, as a form in a POST request. */
export function postForm(path, accept, parameters, signal = undefined) {
  return post(path, "application/x-www-form-urlencoded", encodeParameters(parameters), accept, {}, signal);
}

export async function sendDelete(path) {
  await request(path, { method: "DELETE" });
}

async function post(path, contentType, body, accept, parameters, signal = undefined) {
  const headers = { "Content-Type": contentType, Accept: accept };
  return request(buildUrl(path, parameters), { method: "POST", headers, body, signal });
}

/** Encode parameters, which map names to lists of values, for a URL or a form. */
export function encodeParameters(parameters) {
  const pairs = Object.entries(parameters).flatMap(([name, values]) => values.map(value => [name, value]));
  return new URLSearchParams(pairs).toString();
}

function buildUrl(path, parameters) {
  const query = encodeParameters(parameters);
  return query ? `${path}?${query}` : path;
}

/** Send a request. Return the body, media type, headers and warning of its response, or throw for an error status. */
async function request(url, options, maxBytes = MAX_RESPONSE_BYTES) {
  const response = await fetchAsUser(url, options);
  const text = await readLimitedBody(response, maxBytes);
  if (!response.ok) throw createResponseError(describePasswordProxy(response) ?? text, response.status);
  const { headers } = response;
  const warning = decodeURIComponent(headers.get("Triplewire-Warning") ?? "");
  return { text, type: headers.get("Content-Type") ?? "", headers, warning };
}

async function readLimitedBody(response, maxBytes) {
  const chunks = [];
  let size = 0;
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (;;) {
    const { value, done } = reader ? await awaitNetwork(reader.read()) : { done: true };
    if (done) return chunks.join("");
    size += value.length;
    if (size > maxBytes) {
      await reader.cancel();
      throw new Error(`the response is larger than ${maxBytes / 1024 / 1024} MB: add a LIMIT, or use the command line`);
    }
    chunks.push(value);
  }
}

/** Create an Error with the description, the `status` and the `code` of an error response. */
export function createResponseError(body, status) {
  try {
    const { error: code, error_description: description } = JSON.parse(body);
    return Object.assign(new Error(description ?? body), { status, code });
  } catch {
    const isPage = body.trimStart().startsWith("<"); // as a proxy sends
    const message = (!isPage && body) || `the ${isPage ? "server" : "broker"} responded with status ${status}`;
    return Object.assign(new Error(message), { status });
  }
}
