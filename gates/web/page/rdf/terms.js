// Conversion of RDF terms, as in SPARQL's JSON results, to text, numbers and timestamps.

export const XSD = "http://www.w3.org/2001/XMLSchema#";
export const INTEGER_TYPES = [
  "integer",
  "long",
  "int",
  "short",
  "byte",
  "nonNegativeInteger",
  "positiveInteger",
  "unsignedLong",
  "unsignedInt",
  "unsignedShort",
  "unsignedByte",
  "nonPositiveInteger",
  "negativeInteger",
];
const NUMERIC_TYPES = new Set([...INTEGER_TYPES, "decimal", "double", "float"].map(name => XSD + name));
const DATE_TYPES = new Set(["dateTime", "date", "dateTimeStamp", "gYear", "gYearMonth"].map(name => XSD + name));
const MEASUREMENT_TYPES = new Set([...NUMERIC_TYPES, ...DATE_TYPES, `${XSD}boolean`]);
const DATE_PATTERN = /^(-?)(\d{4,})(-\d\d)?(-\d\d)?(T[\d:.]+)?(Z|[+-]\d\d:\d\d)?$/;

/** Serialize a term in N-Triples syntax, which is also valid in Turtle and SPARQL. */
export function serializeTerm(term) {
  if (term.type === "uri") return `<${term.value}>`;
  if (term.type === "bnode") return `_:${term.value}`;
  if (term.type === "triple")
    return `<<( ${["subject", "predicate", "object"].map(part => serializeTerm(term.value[part])).join(" ")} )>>`;
  const language = [term["xml:lang"], term["its:dir"]].filter(Boolean).join("--");
  return JSON.stringify(term.value) + (language ? `@${language}` : term.datatype ? `^^<${term.datatype}>` : "");
}

/** Return whether a term is a number, a time or a boolean: a value that describes a thing rather than names it. */
export const isMeasurement = term => MEASUREMENT_TYPES.has(term?.datatype);

/** Return a term's value without its type (SPARQL 1.1 Query Results CSV, 3.2). */
export function plainValue(term) {
  if (!term) return "";
  if (term.type === "bnode") return `_:${term.value}`;
  return term.type === "triple" ? serializeTerm(term) : term.value;
}

/** Return the value of a numeric literal, or null for any other term. */
export function termToNumber(term) {
  if (!NUMERIC_TYPES.has(term?.datatype)) return null;
  const number = Number(term.value);
  return Number.isFinite(number) ? number : null;
}

/** Return a date or time literal as milliseconds since 1970, or null for any other term. The default zone is UTC. */
export function termToTimestamp(term) {
  if (!term || !DATE_TYPES.has(term.datatype)) return null;
  const [match, sign, year, month = "-01", day = "-01", time = "T00:00:00", zone = "Z"] =
    DATE_PATTERN.exec(term.value) ?? [];
  if (match === undefined) return null;
  const expandedYear = sign || year.length > 4 ? `${sign || "+"}${year.padStart(6, "0")}` : year; // ECMA-262, 21.4.1.32.1
  const truncatedTime = time.slice(0, "T00:00:00.000".length); // WebKit rounds 23:59:59.9999999 to the next day
  const timestamp = Date.parse(expandedYear + month + day + truncatedTime + zone);
  return Number.isNaN(timestamp) ? null : timestamp;
}

/** Return a string that is equal exactly for equal rows. */
export function rowKey(row, variables) {
  let key = "";
  for (const name of variables) key += termKey(row[name]);
  return key;
}

/** Encode a term with the length of its value, so that concatenated keys are unambiguous. */
function termKey(term) {
  if (!term) return "-";
  if (term.type === "triple")
    return `(${termKey(term.value.subject)}${termKey(term.value.predicate)}${termKey(term.value.object)})`;
  return `${term.type} ${term.datatype ?? ""} ${term["xml:lang"] ?? ""} ${term["its:dir"] ?? ""} ${term.value.length} ${term.value}`;
}
