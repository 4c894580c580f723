// The forms in which the application receives a row of results.

import { readPlainValue } from "./ambiguous_values.js";
import { bindingToTerm } from "./terms.js";

const BINDING = Symbol("binding"); // the hidden property of a row that holds its terms

const mapValues = (object, convert) =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => [name, convert(value)]));

// The property is configurable because otherwise a proxy, as Vue and Svelte use them, may not wrap its value.
const createRow = (binding, convert) =>
  Object.defineProperty(mapValues(binding, convert), BINDING, { value: binding, configurable: true });

/** For each value of the option `rows`, the function that converts a row of SPARQL's JSON results. */
export const ROW_FORMATS = new Map([
  ["values", binding => createRow(binding, readPlainValue)],
  ["terms", binding => createRow(binding, bindingToTerm)],
  ["json", binding => binding],
]);

/**
 * Return the exact terms of a row. Its values are primitives, which cannot tell an IRI from a string, or a decimal
 * from a double.
 */
export function termsOf(row) {
  if (!row?.[BINDING]) throw new TypeError("termsOf takes a row of results, not a copy of one");
  return mapValues(row[BINDING], bindingToTerm);
}
