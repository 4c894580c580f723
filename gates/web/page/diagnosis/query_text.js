// Excerpts and corrections of a query's text. The broker's spans count code points, not UTF-16 units.

import { formatIri, invertPrefixes, usablePrefixes } from "../rdf/prefixes.js";
import { XSD, serializeTerm } from "../rdf/terms.js";

const UNQUOTED_FORMS = new Map([
  [`${XSD}integer`, /^-?\d+$/],
  [`${XSD}decimal`, /^-?\d*\.\d+$/],
  [`${XSD}boolean`, /^(true|false)$/],
]);

/** Return a fragment of the outline as the query spells it. */
export const excerpt = (sparql, { span, text }) => (span ? [...sparql].slice(...span).join("") : text);

/** Create a fix, { label, sparql }, that replaces a span. Return null if there is no span. */
export function createFix(label, sparql, span, replacement) {
  const characters = [...sparql];
  return span
    ? { label, sparql: characters.slice(0, span[0]).join("") + replacement + characters.slice(span[1]).join("") }
    : null;
}

/** Write a term in SPARQL syntax, with the prefixes of the query and the broker. */
export function spellTerm(sparql, term) {
  const prefixes = invertPrefixes(usablePrefixes(sparql));
  if (term.type === "uri") return formatIri(term.value, prefixes);
  if (UNQUOTED_FORMS.get(term.datatype)?.test(term.value)) return term.value;
  return term.datatype ? `${JSON.stringify(term.value)}^^${formatIri(term.datatype, prefixes)}` : serializeTerm(term);
}

/** List terms for a sentence, and shorten long ones. */
export const listTerms = (sparql, terms) =>
  terms.map(term => spellTerm(sparql, term).replace(/^(.{120}).+/su, "$1…")).join(", ");
