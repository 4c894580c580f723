// Conversion between RDF documents and rows with the variables subject, predicate and object.

import { serializeTerm } from "./terms.js";

const XSD_STRING = "http://www.w3.org/2001/XMLSchema#string";

/** Parse Turtle or N-Triples into rows. */
export async function parseTriples(text) {
  const { Parser } = await import("../vendor/n3.js");
  return new Parser({ blankNodePrefix: "" }).parse(text).map(tripleToRow);
}

/** Serialize rows as N-Triples, which is also valid Turtle. */
export function serializeTriples(rows) {
  return rows
    .map(({ subject, predicate, object }) => `${[subject, predicate, object].map(serializeTerm).join(" ")} .\n`)
    .join("");
}

function tripleToRow({ subject, predicate, object }) {
  return { subject: convertTerm(subject), predicate: convertTerm(predicate), object: convertTerm(object) };
}

/** Convert an RDF/JS term to the form of SPARQL's JSON results. */
function convertTerm(term) {
  const { termType, value, language, direction, datatype } = term;
  if (termType === "Quad") return { type: "triple", value: tripleToRow(term) };
  if (termType !== "Literal") return { type: termType === "NamedNode" ? "uri" : "bnode", value };
  if (language) return { type: "literal", value, "xml:lang": language, ...(direction && { "its:dir": direction }) };
  return { type: "literal", value, ...(datatype.value !== XSD_STRING && { datatype: datatype.value }) };
}
