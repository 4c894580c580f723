// The format of a dashboard, which is the same in the broker, in localStorage, in an exported file and in a link:
//
//   { "version": 1, "title": "Office", "range": "PT24H", "variables": [{ "name", "title", "sparql", "all" }, ...],
//     "tiles": [{ "title", "sparql", "view", "options", "action": { "title", "update" }, "width", "height" }, ...] }
//
// In place of "sparql", a chart or a number can have "history": { "name", "keys": { variable: [term, ...] },
// "keyQuery", "range", "aggregate", "every", "combine" }, with terms in N-Triples, and a range as in
// history/time_ranges.js. docs/use/dashboards.md describes each member.
//
// Tiles flow in their order through a grid of GRID_COLUMNS columns. A link holds the JSON, compressed and in base64url.

import { AGGREGATES, CALENDAR_INTERVALS, COMBINATIONS } from "../history/aggregates.js";
import { ALL_TIME, RANGE_FORMS, measureRange } from "../history/time_ranges.js";
import { VIEWS } from "../results/results_display.js";
import { decodeText } from "../ui/text_decoding.js";

export const FORMAT_VERSION = 1;
export const GRID_COLUMNS = 12;
export const SIZE_LIMITS = { width: [2, GRID_COLUMNS], height: [2, 12] };
export const MAX_TILES = 50;
const MAX_VARIABLES = 10;
const MAX_BYTES = 1024 * 1024;
const VARIABLE_NAME = /^\p{L}[\p{L}\d_]*$/u;
const AGGREGATION_CHOICES = {
  aggregate: [...AGGREGATES.keys()],
  every: CALENDAR_INTERVALS.map(({ duration }) => duration),
  combine: [...COMBINATIONS.keys()],
};
const RANGE_REQUIREMENT = `"range" must be ${RANGE_FORMS}`;

/** Return the { width, height } that a new tile with a view gets. */
export const defaultSize = view => (view === "number" ? { width: 3, height: 2 } : { width: 6, height: 4 });

/** Return a dashboard with defaults filled in and unknown members dropped, or throw an error that says what is wrong. */
export function validateDashboard(document) {
  if (!Array.isArray(document?.tiles)) throw new Error('this is not a dashboard: it has no list "tiles"');
  const { version = FORMAT_VERSION, title = "Dashboard", range = null, variables = [], tiles } = document;
  if (version !== FORMAT_VERSION)
    throw new Error(
      `it has format version ${JSON.stringify(version)}, and this broker reads version ${FORMAT_VERSION}`,
    );
  if (!isText(title)) throw new Error('"title" must be a text');
  if (tiles.length > MAX_TILES) throw new Error(`a dashboard can have at most ${MAX_TILES} tiles`);
  if (range !== null && measureRange(range) === null) throw new Error(RANGE_REQUIREMENT);
  if (!Array.isArray(variables) || variables.length > MAX_VARIABLES)
    throw new Error(`"variables" must be a list of at most ${MAX_VARIABLES} variables`);
  return {
    version,
    title,
    ...(range && { range }),
    ...(variables.length > 0 && { variables: variables.map(validateVariable) }),
    tiles: tiles.map(validateTile),
  };
}

const createCheck = subject => (isValid, message) => {
  if (!isValid) throw new Error(`${subject}: ${message}`);
};

function validateVariable(variable, index, variables) {
  const check = createCheck(`variable ${index + 1}`);
  const { name, title = name, sparql, all = false } = { ...variable };
  check(
    isText(name) && VARIABLE_NAME.test(name),
    '"name" must start with a letter, and have only letters, digits and _',
  );
  check(variables.findIndex(other => other?.name === name) === index, `another variable is named ${name}`);
  check(isText(title), '"title" must be a text');
  check(isText(sparql), '"sparql" must be the text of a query');
  check(typeof all === "boolean", '"all" must be true or false');
  return { name, title, sparql, all };
}

function validateTile(tile, index) {
  const check = createCheck(`tile ${index + 1}`);
  const {
    title = `Tile ${index + 1}`,
    sparql,
    history = null,
    view = history ? "chart" : "table",
    options = {},
    action = null,
    width,
    height,
  } = { ...defaultSize(tile?.view), ...tile };
  if (history === null) check(isText(sparql), '"sparql" must be the text of a query');
  else
    check(
      sparql === undefined && ["chart", "number"].includes(view),
      'a tile with "history" is a chart or a number, and has no "sparql"',
    );
  check(isText(title), '"title" must be a text');
  check(
    VIEWS.some(({ id }) => id === view),
    `"view" must be one of ${VIEWS.map(({ id }) => id).join(", ")}`,
  );
  check(
    options?.constructor === Object && Object.values(options).every(value => typeof value === "string"),
    '"options" must be an object of texts',
  );
  for (const [name, size] of Object.entries({ width, height })) {
    const [min, max] = SIZE_LIMITS[name];
    check(
      Number.isInteger(size) && size >= min && size <= max,
      `"${name}" must be a whole number from ${min} to ${max}`,
    );
  }
  check(!(parseFloat(options.warnBelow) > parseFloat(options.warnAbove)), "the lower limit is above the upper limit");
  if (action !== null) {
    check(isText(action.title) && isText(action.update), '"action" must be an object with a "title" and an "update"');
    check(view === "table", 'only a table can have an "action"');
  }
  const button = action && { action: { title: action.title, update: action.update } };
  const source = history === null ? { sparql } : { history: validateHistory(history, check) };
  return { title, ...source, view, options, ...button, width, height };
}

function validateHistory(history, check) {
  const { name, keys = {}, keyQuery = null, range = ALL_TIME } = { ...history };
  check(isText(name), '"history" must be an object with a "name"');
  check(
    keys?.constructor === Object && Object.values(keys).every(terms => Array.isArray(terms) && terms.every(isText)),
    '"keys" must be an object with a list of terms for each variable, such as {"sensor": ["<urn:sensor1>"]}',
  );
  check(keyQuery === null || isText(keyQuery), '"keyQuery" must be the text of a query');
  check(measureRange(range) !== null, RANGE_REQUIREMENT);
  const choices = Object.entries(AGGREGATION_CHOICES).filter(([member]) => (history[member] ?? null) !== null);
  for (const [member, values] of choices)
    check(values.includes(history[member]), `"${member}" must be one of ${values.join(", ")}`);
  const aggregation = Object.fromEntries(choices.map(([member]) => [member, history[member]]));
  return { name, keys, ...(keyQuery && { keyQuery }), range, ...aggregation };
}

const isText = value => typeof value === "string" && value.trim() !== "";

/** Read and validate a dashboard from a stream of bytes. */
export async function readDashboard(stream) {
  let size = 0;
  const limit = new TransformStream({
    transform(chunk, controller) {
      size += chunk.length;
      if (size > MAX_BYTES) controller.terminate();
      else controller.enqueue(chunk);
    },
  });
  const bytes = await new Response(stream.pipeThrough(limit)).arrayBuffer();
  checkSize(size);
  return validateDashboard(parseJson(decodeText(bytes)));
}

/** Throw if a dashboard of this many bytes is too large. */
export function checkSize(byteCount) {
  if (byteCount > MAX_BYTES) throw new Error(`it is larger than ${MAX_BYTES / 1024 / 1024} MB`);
}

/** Return the words of a title in lowercase, joined by hyphens. */
export const toFileName = title =>
  title
    .toLowerCase()
    .match(/[\p{L}\p{N}]+/gu)
    ?.join("-") ?? "triplewire";

export function parseJson(text) {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new Error(`this is not JSON: ${error.message}`);
  }
}

/** Encode a dashboard as the value of a link's parameter. */
export async function encodeDashboard(dashboard) {
  const compressed = new Blob([JSON.stringify(dashboard)]).stream().pipeThrough(new CompressionStream("deflate"));
  const bytes = new Uint8Array(await new Response(compressed).arrayBuffer());
  return btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join(""))
    .replaceAll("+", "-")
    .replaceAll("/", "_")
    .replaceAll("=", "");
}

/** Decode and validate the result of `encodeDashboard`. */
export async function decodeDashboard(encoded) {
  try {
    const bytes = Uint8Array.from(atob(encoded.replaceAll("-", "+").replaceAll("_", "/")), character =>
      character.charCodeAt(0),
    );
    return await readDashboard(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate")));
  } catch (error) {
    const isDamaged = error instanceof TypeError || error instanceof DOMException;
    throw isDamaged ? new Error("the link is incomplete. Ask for it again, or for the exported file") : error;
  }
}
