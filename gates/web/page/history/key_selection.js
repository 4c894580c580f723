// Finds the history that a tile names, and turns the tile's keys into the parameters of a request.

import { isLimitVariable } from "../charts/value_format.js";
import { serializeTerm } from "../rdf/terms.js";
import { tokenize, upperText } from "../rdf/tokenizer.js";

/** The number of series that a chart draws at most. */
export const MAX_KEYS = 20;
/** The number of keys that one request can list. */
export const MAX_LISTED_KEYS = 100_000;

const MAX_TERM_PARAMETERS = 900; // the broker accepts 1,000 parameters in a request

const createNotFoundError = message => Object.assign(new Error(message), { status: 404 });

/** Return the description of the history with a name, or throw. */
export function findHistory(histories, name) {
  const history = histories.find(candidate => candidate.name === name);
  if (!history) throw createNotFoundError(`The broker has no history “${name}” that you may read.`);
  return history;
}

/** Throw unless all names are variables of a history's key. */
export function checkKeyVariables({ name, key: variables }, names) {
  const unknownName = names.find(candidate => !variables.includes(candidate));
  if (unknownName === undefined) return;
  throw createNotFoundError(
    `The history “${name}” has no key ?${unknownName}, only ?${variables.join(" and ?")}. ` +
      "A query can have other columns only if the tile chooses an aggregate or combines the keys.",
  );
}

/**
 * Return the parameters that select the keys of a tile.
 *
 * @param selection `keys` maps variables to lists of terms in N-Triples. `defaultKeys` is alike, but applies only to
 *   variables of the history's key for which `keys` has no terms. `keysSparql` is a query that selects and labels keys.
 */
export function toKeyParameters(history, { keys, defaultKeys = {}, keysSparql }) {
  const { key: variables, key_columns: columns } = history;
  checkKeyVariables(history, Object.keys(keys));
  const defaults = Object.entries(defaultKeys).filter(([name]) => variables.includes(name) && !keys[name]?.length);
  const lists = Object.entries({ ...keys, ...Object.fromEntries(defaults) }).filter(([, terms]) => terms.length > 0);
  if (!keysSparql && lists.flatMap(([, terms]) => terms).length > MAX_TERM_PARAMETERS)
    return { keys: `SELECT * { ${lists.map(([name, terms]) => `VALUES ?${name} { ${terms.join(" ")} }`).join(" ")} }` };
  const termsByColumn = Object.fromEntries(lists.map(([name, terms]) => [columns[variables.indexOf(name)], terms]));
  return { ...termsByColumn, keys: keysSparql };
}

/** Return a key query without its limits, which the broker would take for labels, or null if it has nothing else. */
export function omitLimitColumns(sparql, variables) {
  const columns = variables.filter(name => !isLimitVariable(name));
  if (columns.length === 0) return null;
  const tokens = tokenize(sparql);
  const select = tokens.find(token => upperText(token) === "SELECT");
  if (!select || columns.length === variables.length) return sparql;
  // A subquery has no prologue and no FROM, so those stay outside.
  const first = tokens.findIndex(token => upperText(token) === "FROM");
  const next = first < 0 ? undefined : tokens.slice(first).find(token => ["WHERE", "{"].includes(upperText(token)));
  const [start, end] = next ? [tokens[first].start, next.start] : [sparql.length, sparql.length];
  const projection = columns.map(name => `?${name}`).join(" ");
  const subquery = sparql.slice(select.start, start) + sparql.slice(end);
  return `${sparql.slice(0, select.start)}SELECT DISTINCT ${projection} ${sparql.slice(start, end)}{ ${subquery}\n}`;
}

/** Build parameters that select at least the series of these rows. A request cannot name a blank node. */
export function nameKeys(history, rows) {
  return Object.fromEntries(
    history.key_columns
      .filter(column => rows.every(row => row[column].type !== "bnode"))
      .map(column => [column, [...new Set(rows.map(row => serializeTerm(row[column])))]]),
  );
}
