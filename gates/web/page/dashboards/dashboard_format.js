// The format of a dashboard, which is the same in the broker, in localStorage, in an exported file and in a link:
//
//   { "version": 1, "title": "Office", "range": "PT24H", "variables": [{ "name", "title", "sparql", "all" }, ...],
//     "tiles": [{ "title", "sparql", "view", "options", "action": { "title", "update" or "run" }, "width", "height" }, ...] }
//
// In place of "sparql", a chart or a number can have "history": { "name", "keys": { variable: [term, ...] },
// "keyQuery", "range", "aggregate", "every", "combine", "restarts", "closed" }, with terms in N-Triples, and a range
// as in history/time_ranges.js. dashboard_check.js checks the members.
//
// Tiles flow in their order through a grid of GRID_COLUMNS columns. A link holds the JSON, compressed and in base64url.

import { decodeText } from "../ui/text_decoding.js";
import { checkDashboard } from "./dashboard_check.js";
import SCHEMA from "./schema.js";

export { defaultSize } from "./dashboard_check.js";

const { width, height } = SCHEMA.objects.tile;
export const GRID_COLUMNS = width.max;
export const SIZE_LIMITS = { width: [width.min, width.max], height: [height.min, height.max] };
const MAX_BYTES = SCHEMA.maxBytes;
const JSON_STRING_OR_BRACE = /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}]/g;

/** Return a problem of `checkDashboard` as text. */
export const describeProblem = ({ subject, message }) => (subject ? `${subject}: ${message}` : message);

/** Return a dashboard with its defaults filled in, or throw an error that says what is wrong. Warnings do not count. */
export function validateDashboard(document) {
  const { dashboard, errors } = checkDashboard(document);
  if (errors.length) throw new Error(describeProblem(errors[0]));
  return dashboard;
}

/** Check the bytes of a file. Return the result of `checkDashboard`, or throw if the file is too large or not JSON. */
export async function checkDashboardFile(stream) {
  const json = await readText(stream);
  const result = checkDashboard(parseJson(json));
  return { ...result, warnings: [...result.warnings, ...findRepeatedKeys(json)] };
}

/** Return a warning for each key that an object repeats. JSON.parse drops the earlier value. */
function findRepeatedKeys(json) {
  const [warnings, openObjects] = [[], []];
  for (const [token, string, colon] of json.matchAll(JSON_STRING_OR_BRACE)) {
    if (token === "{") openObjects.push(new Set());
    if (token === "}") openObjects.pop();
    if (!colon) continue;
    const key = JSON.parse(string);
    if (openObjects.at(-1).has(key))
      warnings.push({ subject: "", message: `an object repeats the key ${string}, and only the last value counts` });
    openObjects.at(-1).add(key);
  }
  return warnings;
}

async function readText(stream) {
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
  return decodeText(bytes);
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
    const json = await readText(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate")));
    return validateDashboard(parseJson(json));
  } catch (error) {
    const isDamaged = error instanceof TypeError || error instanceof DOMException;
    throw isDamaged ? new Error("the link is incomplete. Ask for it again, or for the exported file") : error;
  }
}
