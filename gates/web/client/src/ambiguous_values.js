// The guard against plain values that would go back to the broker as other terms than those they were read from.
//
// A string or a number does not remember its term: 21.5 can be a decimal or a double, and "urn:ann" an IRI or a text.
// Nor can `sparql` tell a value that was read from an equal one that is new. So this module notes the *kinds* of the
// plain values that rows have had for other terms, and `sparql` refuses a plain value of such a kind in an update.
// Noting kinds instead of values needs little memory, and lets a program fail in its first test, not at a rare value.

import { XSD, bindingToValue } from "./terms.js";

// The start of an IRI up to the end of its host, or that of a blank node.
const RESOURCE_START = /^(?:[a-z][a-z\d+.-]*:(?:\/\/[^/?#\s]*)?|_:)(?=\S*$)/i;

// For each kind of plain value, a description of a term that it has stood for.
const termByKind = new Map();

function getKind(value) {
  return typeof value === "string" ? (value.match(RESOURCE_START)?.[0] ?? "text") : typeof value;
}

/** Convert a binding to the plain value for a row, and note its kind if `sparql` would make another term of it. */
export function readPlainValue(binding) {
  const value = bindingToValue(binding);
  const term = describeLostTerm(binding, value);
  if (term) termByKind.set(getKind(value), term);
  return value;
}

function describeLostTerm({ type, datatype = `${XSD}string`, "xml:lang": language }, value) {
  if (type === "uri") return "an IRI";
  if (type === "bnode") return "a blank node";
  if (language) return "a text with a language";
  if (typeof value === "object" || datatype === XSD + getWrittenDatatype(value)) return undefined;
  return `a literal of the datatype ${datatype}`;
}

function getWrittenDatatype(value) {
  if (typeof value === "bigint" || Number.isSafeInteger(value)) return "integer";
  return typeof value === "number" ? "double" : typeof value;
}

/** Throw a TypeError if a plain value may have been read from a row, in which it stood for another term. */
export function refuseAmbiguousValue(value) {
  const term = termByKind.get(getKind(value));
  if (!term) return;
  const datatype = typeof value === "string" ? "" : `, { datatype: "xsd:${getWrittenDatatype(value)}" }`;
  throw new TypeError(
    `${String(value).slice(0, 100)} is ambiguous, because rows have had such a plain value for ${term}: ` +
      `write termsOf(row).NAME for a value of a row, and new Literal(value${datatype}) or new Iri(value) for a new ` +
      'one; or create the client with { rows: "terms" }',
  );
}

/** Like `refuseAmbiguousValue`, but only for a string that may be an IRI or a blank node. */
export function refuseAmbiguousResource(value) {
  if (typeof value === "string" && RESOURCE_START.test(value)) refuseAmbiguousValue(value);
}
