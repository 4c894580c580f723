// Recognition of updates that only set or remove named properties of a row's resources, and can be told in words.
//
// The grammar is deliberately narrow. The viewer reads any other update as SPARQL.
//
//     update    (PREFIX name iri)* (DELETE template)? (INSERT template)? (WHERE { anything but SERVICE })?
//     template  (DATA | WHERE)? { (triples | GRAPH iri { triples })* }
//     triples   column iri object (; iri object)* .?

import { usablePrefixes } from "../rdf/prefixes.js";
import { RDF_TYPE } from "../rdf/query_writer.js";
import { tokenize, upperText } from "../rdf/tokenizer.js";

const MAX_CHANGES = 4;

class UnsupportedUpdate extends Error {}

/**
 * Return { isRemoval, subject, property, value } for each triple that an update writes, or null for other updates.
 *
 * The last three are terms. `value` is undefined if the update's WHERE clause computes it.
 */
export function listRowChanges(sparql, row) {
  try {
    return new UpdateReader(sparql, row).readUpdate();
  } catch (error) {
    if (error instanceof UnsupportedUpdate) return null;
    throw error;
  }
}

function demand(condition) {
  if (!condition) throw new UnsupportedUpdate();
}

class UpdateReader {
  constructor(sparql, row) {
    Object.assign(this, { row, tokens: tokenize(sparql), index: 0, prefixes: usablePrefixes(sparql), changes: [] });
  }

  next() {
    demand(this.index < this.tokens.length);
    this.index += 1;
    return this.tokens[this.index - 1];
  }

  /** Skip the next token if it has one of the texts, and return whether it has. */
  accept(...texts) {
    return texts.includes(upperText(this.tokens[this.index])) && Boolean(this.next());
  }

  readUpdate() {
    while (this.accept("PREFIX")) demand(this.next().kind === "pname" && this.next().kind === "iri");
    for (const keyword of ["DELETE", "INSERT"]) {
      if (!this.accept(keyword)) continue;
      this.accept("DATA", "WHERE");
      this.readTemplate(keyword === "DELETE");
    }
    if (this.accept("WHERE")) this.skipPattern();
    demand(this.index === this.tokens.length && this.changes.length > 0 && this.changes.length <= MAX_CHANGES);
    return this.changes;
  }

  readTemplate(isRemoval, isInGraph = false) {
    demand(this.accept("{"));
    while (!this.accept("}")) {
      if (!isInGraph && this.accept("GRAPH")) {
        this.readIri();
        this.readTemplate(isRemoval, true);
      } else {
        this.readTriples(isRemoval);
      }
      this.accept(".");
    }
  }

  readTriples(isRemoval) {
    const { kind, text } = this.next();
    const subject = this.row[text.slice(1)];
    demand(kind === "variable" && subject?.type === "uri");
    do this.changes.push({ isRemoval, subject, property: this.readIri(), value: this.readValue(isRemoval) });
    while (this.accept(";"));
  }

  readIri({ kind, text } = this.next()) {
    if (text === "a") return { type: "uri", value: RDF_TYPE };
    if (kind === "iri") return { type: "uri", value: text.slice(1, -1) };
    const [prefix] = text.split(":");
    demand(kind === "pname" && this.prefixes.has(prefix));
    return { type: "uri", value: this.prefixes.get(prefix) + text.slice(prefix.length + 1) };
  }

  readValue(isRemoval) {
    const { kind, text } = this.next();
    if (kind === "variable") {
      if (Object.hasOwn(this.row, text.slice(1))) return this.row[text.slice(1)];
      // Any other inserted value could be copied from a graph that the dashboard's author may not read.
      demand(isRemoval || this.isPresentTime(text.slice(1)));
      return undefined;
    }
    const isLiteral = kind === "string" || kind === "number" || text === "true" || text === "false";
    return isLiteral ? { type: "literal", value: text } : this.readIri({ kind, text });
  }

  /** Return whether the WHERE clause mentions a variable only in `BIND(NOW() AS ?name)`. */
  isPresentTime(name) {
    const texts = this.tokens.map(upperText);
    const isBindOfNow = index => texts.slice(index - 6, index).join(" ") === "BIND ( NOW ( ) AS";
    return this.tokens.every(
      ({ kind, text }, index) =>
        kind !== "variable" || text.slice(1) !== name || index < texts.indexOf("WHERE") || isBindOfNow(index),
    );
  }

  skipPattern() {
    demand(this.accept("{"));
    for (let depth = 1; depth > 0; ) {
      const { kind, text } = this.next();
      // A keyword needs no space around it, as in `SERVICE:remote`.
      demand(!(["word", "pname"].includes(kind) && /service/i.test(text)));
      if (text === "{") depth += 1;
      if (text === "}") depth -= 1;
    }
  }
}
