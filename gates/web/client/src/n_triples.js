// A parser for the results of CONSTRUCT and DESCRIBE.

const N_TRIPLES_TOKEN =
  /#.*|(<<\()|<([^>]*)>|_:([^\s<>")]*[^\s<>").])|"([^"\\]*(?:\\[^][^"\\]*)*)"(?:\^\^<([^>]*)>|@([a-z]+(?:-[a-z\d]+)*)(?:--(ltr|rtl))?)?/gi;
const UNESCAPES = { b: "\b", f: "\f", n: "\n", r: "\r", t: "\t" };
const unescapeString = text =>
  text.replace(/\\(u[\dA-Fa-f]{4}|U[\dA-Fa-f]{8}|.)/g, (_, code) =>
    code.length > 1 ? String.fromCodePoint(parseInt(code.slice(1), 16)) : (UNESCAPES[code] ?? code),
  );

/** Parse N-Triples into bindings of subject, predicate and object, in the form of SPARQL's JSON results. */
export function parseTriples(text) {
  const triples = [];
  const openTriples = [[]]; // the terms of the current triple, then those of the triple terms nested in it
  for (const [, nested, iri, label, value, datatype, language, direction] of text.matchAll(N_TRIPLES_TOKEN)) {
    const terms = openTriples.at(-1);
    if (nested) openTriples.push([]);
    else if (iri !== undefined) terms.push({ type: "uri", value: unescapeString(iri) });
    else if (label !== undefined) terms.push({ type: "bnode", value: label });
    else if (value !== undefined) {
      const tag = language && { "xml:lang": language, ...(direction && { "its:dir": direction }) };
      terms.push({
        type: "literal",
        value: unescapeString(value),
        ...(datatype && { datatype: unescapeString(datatype) }),
        ...tag,
      });
    }
    while (openTriples.at(-1).length === 3) {
      const [subject, predicate, object] = openTriples.at(-1).splice(0);
      if (openTriples.length === 1) triples.push({ subject, predicate, object });
      else {
        openTriples.pop();
        openTriples.at(-1).push({ type: "triple", value: { subject, predicate, object } });
      }
    }
  }
  return triples;
}
