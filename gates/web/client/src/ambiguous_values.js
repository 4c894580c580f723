// The guard against plain values that would go back to the broker as other terms than those they were read from.
//
// A string or a number does not remember its term: 21.5 can be a decimal or a double, and "urn:ann" an IRI or a text.
// So this module notes each plain value that a row has had for another term than `sparql` would write, and `sparql`
// refuses that value wherever the difference matters. A new value that equals such a value cannot be told from it.
//
// A noted value is accepted only in these places:
//
// - As an argument of a text function, or in a comparison with `STR`. But in the first argument of a function that
//   keeps the language, such as `LCASE`, a text with a language is refused, unless only the result's characters count.
// - In a cast, and for a number also in a comparison or a query's calculation, unless the number is rounded.
// - For an IRI, as a subject, a predicate or a graph name.

import { XSD, bindingToValue } from "./terms.js";
import { TextFilter } from "./text_filter.js";

const MAX_EXACT_DIGITS = 15; // of a decimal that a JavaScript number holds without rounding
const TEXT_WITH_LANGUAGE = "a text with a language";

// A program can keep a value for long, while a subscription brings new ones without end.
const readValues = new TextFilter();
// The descriptions of the terms that values have stood for. Each maps to whether `=` finds the term with its value.
const lostTerms = { string: new Map(), number: new Map(), bigint: new Map() };

/** Convert a binding to the plain value for a row, and note that value if `sparql` would make another term of it. */
export function readPlainValue(binding) {
  const value = bindingToValue(binding);
  let term = describeLostTerm(binding, value);
  if (!term) return value;
  const isRounded = typeof value === "number" && isRoundedNumber(binding, value);
  if (isRounded) term += ", whose exact value a number lacks";
  lostTerms[typeof value].set(term, typeof value !== "string" && !isRounded);
  readValues.add(formatEntry(term, value));
  return value;
}

const formatEntry = (term, value) => `${typeof value} ${value} ${term}`;

function describeLostTerm({ type, datatype = `${XSD}string`, "xml:lang": language }, value) {
  if (type === "uri") return "an IRI";
  if (type === "bnode") return "a blank node";
  if (language) return TEXT_WITH_LANGUAGE;
  if (typeof value === "object" || datatype === XSD + getWrittenDatatype(value)) return undefined;
  return `a literal of the datatype ${datatype}`;
}

function isRoundedNumber({ datatype, value: text }, number) {
  if (datatype === `${XSD}float`) return Math.fround(number) !== number;
  return datatype === `${XSD}decimal` && text.replace(/\D/g, "").replace(/^0+/, "").length > MAX_EXACT_DIGITS;
}

function getWrittenDatatype(value) {
  if (typeof value === "bigint" || Number.isSafeInteger(value)) return "integer";
  return typeof value === "number" ? "double" : typeof value;
}

/** Return whether a plain value gives the same result in this use as the term that it has lost. */
function canReplace(value, term, isEqual, use) {
  if (use === "language") return term !== TEXT_WITH_LANGUAGE;
  if (use === "cast") return isEqual || typeof value === "string";
  return use === "value" && isEqual;
}

/** Throw a TypeError if a row has had a plain value for a term that it cannot replace in this use (`classifyUse`). */
export function refuseAmbiguousValue(value, use) {
  if (use === "text") return;
  for (const [term, isEqual] of lostTerms[typeof value] ?? []) {
    if (canReplace(value, term, isEqual, use) || !readValues.has(formatEntry(term, value))) continue;
    const datatype = typeof value === "string" ? "" : `, { datatype: "xsd:${getWrittenDatatype(value)}" }`;
    throw new TypeError(
      `${String(value).slice(0, 100)} is ambiguous, because a row has had this plain value for ${term}: ` +
        `write termsOf(row).NAME for a value of a row, and new Literal(value${datatype}) or new Iri(value) for a ` +
        'new one; or create the client with { rows: "terms" }',
    );
  }
}
