// RDF terms, and their conversion from SPARQL's JSON results and to SPARQL's syntax.

export const XSD = "http://www.w3.org/2001/XMLSchema#";
export const INVALID_IRI_CHARACTER = /[<>"{}|^`\\\x00-\x20]/;
const INTEGER_DATATYPE = /#(integer|long|int|short|byte|unsigned\w+|(non)?(positive|negative)Integer)$/i;
// Oxigraph evaluates `?s NOT IN ()` to an error if ?s is an IRI, so an empty list gets a member that matches nothing.
export const EMPTY_LIST = "<urn:triplewire:empty-list>";

export class Iri {
  constructor(value) {
    if (INVALID_IRI_CHARACTER.test(value)) throw new TypeError(`${JSON.stringify(value)} is not an IRI`);
    this.value = String(value);
  }

  equals(other) {
    return other instanceof Iri && other.value === this.value;
  }

  toString() {
    return this.value;
  }
}

/** A literal with an exact lexical form:  new Literal("21.5", { datatype: "xsd:decimal" }) */
export class Literal {
  constructor(value, { datatype, language, ...others } = {}) {
    if (Object.keys(others).length > 0) throw new TypeError("the options of Literal are datatype and language");
    if (language && datatype) throw new TypeError("a literal has a datatype or a language, not both");
    if (language && !/^[a-z]+(-[a-z\d]+)*(--(ltr|rtl))?$/i.test(language)) {
      throw new TypeError(`${JSON.stringify(language)} is not a language tag`);
    }
    this.value = String(value);
    this.datatype = datatype && new Iri(String(datatype).replace(/^xsd:/, XSD)).value;
    this.language = language;
  }

  /** Return whether `other` is the same RDF term. The case of a language tag does not matter. */
  equals(other) {
    const getKind = ({ language, datatype }) => (language ? `@${language.toLowerCase()}` : datatype || `${XSD}string`);
    return other instanceof Literal && other.value === this.value && getKind(other) === getKind(this);
  }

  /** Return the number, boolean or Date that the literal stands for, or else its text. */
  toValue() {
    return bindingToValue({ type: "literal", value: this.value, datatype: this.datatype });
  }

  toString() {
    return this.value;
  }
}

/** Create a term from the broker's data. A remote store can hold invalid terms, which can be shown but not written. */
const createUnchecked = (termClass, properties) => Object.assign(Object.create(termClass.prototype), properties);

// For each Date in a row, the binding that it was read from, which may have nanoseconds and a time zone.
const dateBindings = new WeakMap();

/** Write a term or a JavaScript value in SPARQL's syntax. Throw a TypeError if SPARQL cannot express it. */
export function serializeTerm(value) {
  // The constructors check the parts of a term.
  if (value instanceof Iri) return `<${new Iri(value.value)}>`;
  if (value instanceof Literal) {
    const options = { datatype: value.datatype, language: value.language };
    const { value: text, language, datatype } = new Literal(value.value, options);
    if (language) return `${quoteString(text)}@${language}`;
    return datatype ? `${quoteString(text)}^^<${datatype}>` : quoteString(text);
  }
  // A user's JSON can have a member termType, but no method.
  if (value?.termType && typeof value.equals === "function") return serializeRdfJsTerm(value);
  if (value instanceof Date) {
    const binding = findDateBinding(value);
    return binding ? serializeTerm(bindingToTerm(binding)) : typedLiteral(value.toISOString(), "dateTime");
  }
  switch (typeof value) {
    case "string":
      return quoteString(value);
    case "boolean":
      return typedLiteral(value, "boolean");
    case "bigint":
      return typedLiteral(value, "integer");
    case "number":
      if (Number.isSafeInteger(value)) return typedLiteral(value, "integer");
      return typedLiteral(String(value).replace("Infinity", "INF"), "double");
  }
  if (value?.type === "bnode") throw new TypeError("SPARQL cannot refer to a blank node; find it by its properties");
  throw new TypeError(`${value} cannot be used as a value in SPARQL`);
}

/** Write a term of the RDF/JS data model, as N3.js and Comunica create them. */
function serializeRdfJsTerm(term) {
  const { termType, value, language, direction, datatype } = term;
  if (termType === "NamedNode") return serializeTerm(new Iri(value));
  if (termType === "BlankNode") return serializeTerm({ type: "bnode" });
  if (termType === "Literal") return serializeTerm(createLiteral(value, datatype?.value, language, direction));
  if (termType === "Variable" && /^[\p{L}\d_]+$/u.test(value)) return `?${value} `;
  if (termType === "Quad" && term.graph.termType === "DefaultGraph") {
    return `<<( ${[term.subject, term.predicate, term.object].map(serializeTerm).join(" ")} )>>`;
  }
  throw new TypeError(`the ${termType} ${JSON.stringify(value)} cannot be used as a value in SPARQL`);
}

/** Write the values of a named update as a JSON object. The broker gives each its declared type. */
export function encodeValues(values) {
  const toMember = value =>
    Array.isArray(value) || value instanceof Set ? Array.from(value, toJsonValue) : toJsonValue(value);
  return JSON.stringify(Object.fromEntries(Object.entries(values).map(([name, value]) => [name, toMember(value)])));
}

function toJsonValue(value) {
  const toLiteral = (text, datatype, language) => ({ type: "literal", value: text, datatype, "xml:lang": language });
  const termType = typeof value?.equals === "function" && value.termType;
  if (value instanceof Iri || termType === "NamedNode") return { type: "uri", value: value.value };
  if (value instanceof Literal) return toLiteral(value.value, value.datatype, value.language);
  if (termType === "Literal") return toLiteral(value.value, value.datatype?.value, value.language || undefined);
  if (value instanceof Date) return findDateBinding(value) ?? toLiteral(value.toISOString(), `${XSD}dateTime`);
  if (typeof value === "bigint") return toLiteral(String(value), `${XSD}integer`);
  if (typeof value === "number" && !Number.isFinite(value)) {
    return toLiteral(String(value).replace("Infinity", "INF"), `${XSD}double`);
  }
  return value;
}

/** Return the binding that a Date was read from, unless the Date has been changed since. */
function findDateBinding(date) {
  const binding = dateBindings.get(date);
  return binding && Object.is(Date.parse(binding.value), date.getTime()) ? binding : undefined;
}

const typedLiteral = (value, name) => `"${value}"^^<${XSD}${name}>`;
// Not \u0022 for a quote: SPARQL reads such escapes before it looks for the end of a string (19.2).
const ESCAPES = { '"': '\\"', "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t" };
const quoteString = text =>
  `"${text.replace(/["\\\x00-\x1f\x7f]/g, char => ESCAPES[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`)}"`;

/**
 * Convert a binding to a JavaScript value. One without a counterpart, such as a time without a zone, becomes a string.
 */
export function bindingToValue(binding) {
  const { type, value, datatype = "" } = binding;
  if (type !== "literal" && type !== "typed-literal") return type === "bnode" ? `_:${value}` : value;
  if (!datatype.startsWith(XSD)) return value;
  if (INTEGER_DATATYPE.test(datatype) && /^[+-]?\d+$/.test(value)) {
    const number = Number(value);
    return Number.isSafeInteger(number) ? number : BigInt(value);
  }
  if (/#(decimal|double|float)$/.test(datatype)) {
    const number = Number(value.replace("INF", "Infinity"));
    return Number.isNaN(number) && value !== "NaN" ? value : number;
  }
  if (datatype === `${XSD}boolean`) return value === "true" || value === "1";
  if (/#dateTime(Stamp)?$/.test(datatype) && /(Z|[+-]\d\d:\d\d)$/.test(value)) {
    const date = new Date(value);
    dateBindings.set(date, binding);
    return date;
  }
  return value;
}

/** Convert a binding to an Iri or a Literal. Blank nodes and triple terms stay as they are in SPARQL's JSON results. */
export function bindingToTerm(binding) {
  const { type, value, datatype, "xml:lang": language, "its:dir": direction } = binding;
  if (type === "uri") return createUnchecked(Iri, { value });
  if (type !== "literal" && type !== "typed-literal") return { type, value };
  return createLiteral(value, datatype, language, direction);
}

function createLiteral(value, datatype, language, direction) {
  const tag = language ? [language, direction].filter(Boolean).join("--") : undefined;
  return createUnchecked(Literal, { value, datatype: tag ? undefined : datatype, language: tag });
}
