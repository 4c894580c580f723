// Binding of RDF terms to the variables of a tile's query or update. A value enters SPARQL only as one checked term.

import { ALL_TIME, measureRange, parsePeriod } from "../history/time_ranges.js";
import { isValidIri } from "../rdf/prefixes.js";
import { XSD, serializeTerm } from "../rdf/terms.js";
import { findVariables } from "../rdf/tokenizer.js";
import { listMinusEdits } from "./minus_binding.js";
import { RANGE_VARIABLE, bindPeriod } from "./period_binding.js";
import { bindVariables } from "./variable_binding.js";

const ALL_TIME_DURATION = "P365000D";
const MAX_BOUND_CHARACTERS = 2_000_000; // a long value in many places would fill the browser's memory
// Some stores decode escapes before they parse (SPARQL 1.1, 19.2), so that one could end a comment or spell a keyword.
const ESCAPED_SYNTAX = /\\(?:u|U0000)00(?:0[AaDd]|[2-7][\dA-Fa-f])/;
const LITERAL = /^("[^"\\]*(?:\\.[^"\\]*)*")(?:@([a-z]+(?:-[a-z\d]+)*(?:--(?:ltr|rtl))?)|\^\^<(.*)>)?$/i;

/** Parse an IRI or a literal in N-Triples, as `serializeTerm` writes them. Return null for any other text. */
export function parseTerm(text) {
  const iri = /^<(.*)>$/.exec(text)?.[1];
  if (iri !== undefined) return isValidIri(iri) ? { type: "uri", value: iri } : null;
  const [, quoted, language, datatype] = LITERAL.exec(text) ?? [];
  if (datatype !== undefined && !isValidIri(datatype)) return null;
  try {
    return { type: "literal", value: JSON.parse(quoted), "xml:lang": language, datatype };
  } catch {
    return null;
  }
}

/** Return whether SPARQL can name a term. A blank node in a pattern would match everything (SPARQL 1.1, 4.1.4). */
export function isNameable(term) {
  if (term?.type === "triple") return Object.values(term.value).every(isNameable);
  return Boolean(term) && parseTerm(serializeTerm(term)) !== null;
}

export const usesRange = ({ sparql, history }) => Boolean(history) || findVariables(sparql).includes(RANGE_VARIABLE);

/**
 * Bind a dashboard's selection in a query. Return null if the query needs a variable that has no value yet. Throw if
 * the query assigns one of the variables itself, or cannot follow a fixed period.
 *
 * @param selection The `range`, which may be null, and `terms`, a map from each variable's name to its term. The term
 *   null stands for "All", and leaves the variable unbound. The term undefined means that there is no value yet.
 */
export function bindQuery(sparql, selection) {
  const isMissing = name => selection.terms.has(name) && selection.terms.get(name) === undefined;
  return findVariables(sparql).some(isMissing) ? null : bindTerms(sparql, listTerms(selection), selection.range);
}

/** Bind a row and a selection in an update. Throw if the update would apply to more than that row. */
export function bindUpdate(sparql, columns, row, selection) {
  const [escapeSequence] = ESCAPED_SYNTAX.exec(sparql) ?? [];
  if (escapeSequence) throw new Error(`The update hides a character as ${escapeSequence}. Write the character itself.`);
  const names = findVariables(sparql);
  if (!names.some(name => columns.includes(name))) throw new Error("The update uses none of the row's columns.");
  return bindTerms(sparql, [...collectRowTerms(names, columns, row, selection)], selection.range);
}

/**
 * Return the values for a named update, as an object of terms. An optional value is null if the row lacks it, or if the
 * selection is "All". The broker refuses a call that lacks any other value.
 */
export function selectValues({ variables, optional }, columns, row, selection) {
  const hasValue = name => (columns.includes(name) ? row[name] : selection.terms.get(name) !== null);
  const names = variables.filter(name => !optional.includes(name) || hasValue(name));
  const terms = collectRowTerms(names, columns, row, selection);
  return Object.fromEntries(variables.filter(name => terms.has(name)).map(name => [name, terms.get(name) ?? null]));
}

/** Return the terms of a row and a selection. Throw if one of `names` is among them, but has no usable value. */
function collectRowTerms(names, columns, row, selection) {
  const terms = new Map([...listTerms(selection), ...columns.map(name => [name, row[name]])]);
  for (const name of names.filter(candidate => terms.has(candidate))) {
    if (!terms.get(name)) throw new Error(`The update needs ?${name}, which has no value here.`);
    if (!isNameable(terms.get(name)))
      throw new Error(`The update needs ?${name}, which is a blank node or an invalid IRI here.`);
  }
  return terms;
}

function listTerms({ range, terms }) {
  return [...terms, [RANGE_VARIABLE, { type: "literal", value: toDuration(range), datatype: `${XSD}duration` }]];
}

function toDuration(range) {
  if (range === null || range === ALL_TIME) return ALL_TIME_DURATION;
  return parsePeriod(range) ? `PT${measureRange(range) / 1000}S` : range;
}

function bindTerms(sparql, entries, range) {
  const period = parsePeriod(range);
  const texts = entries.filter(([, term]) => isNameable(term)).map(([name, term]) => [name, serializeTerm(term)]);
  const boundText = bindVariables(period ? bindPeriod(sparql, period) : sparql, new Map(texts), listMinusEdits);
  if (boundText.length > MAX_BOUND_CHARACTERS)
    throw new Error("The text is too long with the values of its variables.");
  return boundText;
}
