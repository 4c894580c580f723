// The check of a dashboard against the description of its format. The broker serves that description,
// clients/dashboards/schema.json, as schema.js. Add a new view, key or option there, and to docs/reference/dashboard-file.md.
//
// clients/dashboards/check.py explains the description and the two kinds of problem. It does the same check for the
// command line, and a test compares the two.

import { measureRange } from "../history/time_ranges.js";
import SCHEMA from "./schema.js";

const NUMBER = /^ *[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?/;
const MAX_QUOTED_LENGTH = 60;
const MAX_TYPOS = 2;
const VIEW_NAMES = Object.keys(SCHEMA.views);
SCHEMA.objects.tile.view.values = VIEW_NAMES;

const isObject = value => typeof value === "object" && value !== null && !Array.isArray(value);
const isText = value => typeof value === "string" && value.trim() !== "";

/** Return the number at the start of a limit's text, or null. */
export function readLimit(text) {
  const number = Number(NUMBER.exec(text)?.[0]);
  return Number.isFinite(number) ? number : null;
}

const TYPE_TESTS = {
  text: isText,
  string: value => typeof value === "string",
  boolean: value => typeof value === "boolean",
  name: value => isText(value) && /^\p{L}[\p{L}\d_]*$/u.test(value),
  updateName: value => typeof value === "string" && /^[\w-]{1,100}$/.test(value),
  number: value => readLimit(value) !== null && /^ *$/.test(value.replace(NUMBER, "")),
  digit: value => /^\d$/.test(value),
  column: value => !/[?$, ]/.test(value),
  titles: value => value.split(";").every(entry => /^ *(?:[?$]?[^ :?$]+ *: *[^ ].*)?$/s.test(entry)),
  range: value => measureRange(value) !== null,
  terms: value => isObject(value) && Object.values(value).every(terms => Array.isArray(terms) && terms.every(isText)),
  object: isObject,
  list: (value, { max }) => Array.isArray(value) && value.length <= max,
  choice: (value, { values }) => values.includes(value),
  integer: (value, { min, max }) => Number.isInteger(value) && value >= min && value <= max,
};

/** Return what a valid value is, as the end of a sentence. */
function describeType({ type, of, values, min, max }) {
  if (type === "choice") return `one of ${values.join(", ")}`;
  if (type === "integer") return `a whole number from ${min} to ${max}`;
  return type === "list" ? `a list of at most ${max} ${of}s` : SCHEMA.types[type];
}

/** Return what the text of a known option should be, or null if it is valid. An empty text stands for no value. */
export function findOptionRequirement(name, text) {
  const rule = SCHEMA.objects.options[name];
  return text === "" || TYPE_TESTS[rule.type](text, rule) ? null : describeType(rule);
}

/** Return the { width, height } that a new tile with a view gets. */
export const defaultSize = view => ({ ...SCHEMA.views[view].size });

/** Return the views whose tiles can have a key. */
const listViews = key => VIEW_NAMES.filter(name => SCHEMA.views[name].keys.includes(key));

/**
 * Check a parsed document. Return { dashboard, errors, warnings }, where the dashboard has its defaults filled in, and
 * is usable if there are no errors. A problem is { subject, message }, with a subject such as `tile 2`, or "".
 */
export function checkDashboard(document) {
  const check = new Check();
  if (!Array.isArray(document?.tiles)) check.fail('this is not a dashboard: it has no list "tiles"');
  else if (document.version !== undefined && !SCHEMA.objects.dashboard.version.values.includes(document.version))
    check.fail(`it has format version ${quote(document.version)}, and this program reads version 1`);
  const dashboard = check.errors.length ? null : check.readObject("dashboard", document);
  if (dashboard?.variables?.length === 0) delete dashboard.variables;
  return { dashboard, errors: check.errors, warnings: check.warnings };
}

/** Return the entries of an object whose keys the format knows. `kind` is a key of the description's `objects`. */
export const omitUnknownKeys = (kind, object) =>
  Object.fromEntries(Object.entries(object).filter(([key]) => Object.hasOwn(SCHEMA.objects[kind], key)));

class Check {
  errors = [];
  warnings = [];
  subject = "";

  fail(message) {
    this.errors.push({ subject: this.subject, message });
  }

  warn(message) {
    this.warnings.push({ subject: this.subject, message });
  }

  /** Return an object with its known keys in the order of the description, followed by its unknown keys. */
  readObject(kind, object, prefix = "", defaults = {}) {
    const rules = SCHEMA.objects[kind];
    const entries = Object.entries(rules).map(([key, rule]) => {
      const value = object[key] === undefined ? (defaults[key] ?? structuredClone(rule.default)) : object[key];
      const isOption = kind === "options";
      return [key, isOption ? this.readOption(key, value) : this.readValue(prefix + key, value, rule)];
    });
    for (const [key, value] of Object.entries(object)) {
      if (Object.hasOwn(rules, key) || value === undefined) continue;
      this.warn(`the key ${quote(prefix + key)} is unknown, and has no effect${suggestKey(key, kind)}`);
      entries.push([key, kind === "options" && typeof value !== "string" ? JSON.stringify(value) : value]);
    }
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
  }

  readValue(path, value, rule) {
    if (value === undefined || (value === null && rule.nullable)) {
      if (rule.required) this.fail(`"${path}" is missing`);
      return undefined;
    }
    if (!TYPE_TESTS[rule.type](value, rule)) {
      this.fail(`"${path}" must be ${describeType(rule)}${describeMistake(value)}`);
      return undefined;
    }
    if (rule.type === "list") return value.map((_, index) => this.readItem(rule.of, value, index));
    return rule.type === "object" ? this.readObject(rule.of, value, `${path}.`) : value;
  }

  readOption(name, value) {
    if (value === undefined) return undefined;
    const rule = SCHEMA.objects.options[name];
    const text = Number.isFinite(value) ? String(value) : value;
    const requirement = typeof text === "string" ? findOptionRequirement(name, text) : describeType(rule);
    if (requirement === null) return text;
    const message = `"options.${name}" must be ${requirement}${describeMistake(value)}`;
    if (typeof value !== "string") {
      this.fail(message);
      return undefined;
    }
    const limit = rule.type === "number" ? readLimit(text) : null;
    this.warn(`${message}, which ${limit === null ? "has no effect" : `is read as ${limit}`}`);
    return text;
  }

  readItem(kind, items, index) {
    const item = items[index];
    this.subject = `${kind} ${index + 1}${isText(item?.title) ? ` (${quote(item.title)})` : ""}`;
    let result = null;
    if (!isObject(item)) this.fail("it must be an object");
    else result = kind === "tile" ? this.readTile(item, index) : this.readVariable(item, items.slice(0, index));
    this.subject = "";
    return result;
  }

  readVariable(item, earlierItems) {
    const variable = this.readObject("variable", item, "", { title: isText(item.name) ? item.name : undefined });
    if (variable.name && earlierItems.some(other => other?.name === variable.name))
      this.fail(`another variable is named ${variable.name}`);
    return variable;
  }

  readTile(item, index) {
    const hasHistory = (item.history ?? null) !== null;
    const views = hasHistory ? listViews("history") : VIEW_NAMES;
    const size = defaultSize(views.includes(item.view) ? item.view : views[0]);
    const defaults = { title: `Tile ${index + 1}`, view: views[0], ...size };
    const tile = this.readObject("tile", item, "", defaults);
    if (!hasHistory && item.sparql === undefined) this.fail('"sparql" or "history" is missing');
    if (hasHistory && (item.sparql !== undefined || !views.includes(tile.view)))
      this.fail(`a tile with "history" is a ${views.join(" or a ")}, and has no "sparql"`);
    if (tile.action && !listViews("action").includes(tile.view))
      this.fail(`only a ${listViews("action").join(" or a ")} can have an "action"`);
    if (tile.action && (item.action.update === undefined) === (item.action.run === undefined))
      this.fail('an "action" needs either "update" or "run"');
    const [lower, upper] = [tile.options?.warnBelow, tile.options?.warnAbove].map(text => readLimit(text ?? ""));
    if (lower !== null && upper !== null && lower > upper) this.fail("the lower limit is above the upper limit");
    return tile;
  }
}

/** Return a JSON value for a message. A long text is cut, and a list or an object is left out. */
function quote(value) {
  if (typeof value === "object" && value !== null) return "…";
  if (typeof value !== "string") return String(value);
  const characters = [...value];
  return JSON.stringify(
    characters.length > MAX_QUOTED_LENGTH ? `${characters.slice(0, MAX_QUOTED_LENGTH).join("")}…` : value,
  );
}

const describeMistake = value => (typeof value === "object" && value !== null ? "" : `, not ${quote(value)}`);

/** Return the sentence that names the key which was probably meant, or "". */
function suggestKey(key, kind) {
  const keys = Object.keys(SCHEMA.objects[kind]).map(name => [name, name]);
  if (kind === "tile")
    for (const part of ["options", "history"])
      keys.push(...Object.keys(SCHEMA.objects[part]).map(name => [name, `${part}.${name}`]));
  const letters = key.replace(/[^A-Za-z]/g, "").toLowerCase();
  if (letters.length > MAX_QUOTED_LENGTH) return "";
  const [[typos, path]] = keys
    .map(([name, path]) => [countTypos(letters, name.toLowerCase()), path])
    .sort(([a], [b]) => a - b);
  return typos <= Math.min(MAX_TYPOS, letters.length / 2) ? `. Did you mean "${path}"?` : "";
}

/** Return the Levenshtein distance of two words. */
function countTypos(word, other) {
  let distances = Array.from({ length: other.length + 1 }, (_, index) => index);
  for (const letter of word) {
    const next = [distances[0] + 1];
    for (let index = 0; index < other.length; index += 1)
      next.push(Math.min(next[index] + 1, distances[index + 1] + 1, distances[index] + (letter !== other[index])));
    distances = next;
  }
  return distances.at(-1);
}
