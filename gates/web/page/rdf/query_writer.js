// The layout of generated queries: a title comment, prefixed names, and readable variable names.

import { DATA_GRAPH_FILTER } from "./derived_graphs.js";
import { abbreviateIri, choosePrefix, isValidIri, splitIri } from "./prefixes.js";
import { shortName } from "./term_view.js";
import { serializeTerm } from "./terms.js";

export const RDF_TYPE = "http://www.w3.org/1999/02/22-rdf-syntax-ns#type";
const BETTER_NAMES = new Map(
  Object.entries({
    hasSimpleResult: "value",
    numericValue: "value",
    resultTime: "time",
    madeBySensor: "sensor",
    isMeasuredIn: "unit",
  }),
);

const capitalize = word => word.replace(/^./u, letter => letter.toUpperCase());

/** Split an IRI's local name into words, without a leading "has" or "is". */
function splitWords(iri) {
  const name = shortName(iri);
  return (
    (BETTER_NAMES.get(name) ?? name)
      .replace(/^(has|is)(?=[\p{Lu}_-])/u, "")
      .replace(/(?<=[\p{Ll}\d])(?=\p{Lu})|(?<=\p{Lu})(?=\p{Lu}\p{Ll})/gu, " ")
      .match(/[[\p{L}\d]--[ªµº]]+/gv) ?? ["value"]
  ); // SPARQL allows all letters but these three in a name
}

/** Turn the IRI of a class or property into a title, such as "CO2 sensor". */
export const readableName = iri =>
  capitalize(
    splitWords(iri)
      .map(word => (/\p{Ll}/u.test(word) ? word.toLowerCase() : word))
      .join(" "),
  );

/** Indent patterns between braces. Falsy patterns are skipped. */
export const group = patterns =>
  `{\n${patterns
    .filter(Boolean)
    .join("\n")
    .replace(/(?<=^|\n)/g, "  ")}\n}`;

/** Make patterns match in the kinds of graph that some triples occur in. */
export function inGraphsOf({ inDefaultGraph, inNamedGraphs }, patterns) {
  if (!inNamedGraphs) return patterns;
  const named = [`GRAPH ?graph ${group(patterns)}`, DATA_GRAPH_FILTER];
  return inDefaultGraph ? [`${group(patterns)} UNION ${group(named)}`] : named;
}

/** Writer of one query, which collects its prefixes and keeps its variable names unique. */
export class QueryWriter {
  declared = new Map();
  usedNames = new Set(["graph"]); // `inGraphsOf` uses that name

  /** Write an IRI, as a prefixed name if possible. Throw if it is not an IRI. */
  iri(iri) {
    if (!isValidIri(iri)) throw new Error(`${iri} is not an IRI`);
    const [namespace] = splitIri(iri);
    const prefix = choosePrefix(namespace, this.declared);
    const name = /:\/*[^/]/.test(namespace) && abbreviateIri(iri, new Map([[namespace, prefix]]));
    if (name) this.declared.set(prefix, namespace);
    return name || `<${iri}>`;
  }

  term(term) {
    return term.type === "uri" ? this.iri(term.value) : serializeTerm(term);
  }

  /** Return a new variable that is named after an IRI, such as ?co2Sensor. */
  variable(iri) {
    const stem = splitWords(iri)
      .map((word, index) => (index ? capitalize(word.toLowerCase()) : word.toLowerCase()))
      .join("");
    let name = stem;
    for (let suffix = 2; this.usedNames.has(name); suffix += 1) name = stem + suffix;
    this.usedNames.add(name);
    return `?${name}`;
  }

  /** Make patterns match in a result of `locatePattern`. */
  inLocation(location, patterns) {
    return location.graph ? [`GRAPH ${this.iri(location.graph)} ${group(patterns)}`] : inGraphsOf(location, patterns);
  }

  /** Return the text of the query. Falsy items in the lists are skipped. */
  select(title, projection, patterns, modifiers = []) {
    return this.write(title, `SELECT ${projection.filter(Boolean).join(" ")}`, patterns, modifiers);
  }

  /** Return the text of a CONSTRUCT query, in the same way. */
  construct(title, template, patterns, modifiers = []) {
    return this.write(title, `CONSTRUCT { ${template} }`, patterns, modifiers);
  }

  write(title, head, patterns, modifiers) {
    return [
      `# ${title.replace(/[\s\\]+/g, " ")}`, // a line break, or an escape for one, would end the comment
      ...[...this.declared].map(([prefix, namespace]) => `PREFIX ${prefix}: <${namespace}>`).sort(),
      head,
      `WHERE ${group(patterns)}`,
      ...modifiers.filter(Boolean),
    ].join("\n");
  }
}
