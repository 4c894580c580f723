// Forced bindings of a JSAP: replaces a variable with one term, in the same way as triplewire.jsap.
// value_lists.js handles variables with several values.
//
//     SELECT ?v                  SELECT (term AS ?v)
//     GROUP BY ?v, ORDER BY ?v   GROUP BY (term)
//     BOUND(?v)                  (true)
//     AS ?v, VALUES ?v           an error, because the text assigns ?v
//     SELECT ?v in a subselect   an error here, but supported on the command line

import { validateLexicalForm } from "../rdf/datatypes.js";
import { declaredPrefixes, tokenize, upperText, usedPrefixes } from "../rdf/tokenizer.js";

const MODIFIER_ENDS = ["HAVING", "ORDER", "LIMIT", "OFFSET", "VALUES", "}", "GROUP"];
const CLAUSE_ENDS = { SELECT: ["WHERE", "FROM", "{"], GROUP: MODIFIER_ENDS, ORDER: MODIFIER_ENDS };
const ESCAPES = { "\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "\t": "\\t", "\b": "\\b", "\f": "\\f" };

/** Replace variables in a query or update. `terms` maps variable names to terms in SPARQL syntax. */
export function bindVariables(sparql, terms) {
  const tokens = tokenize(sparql);
  let result = "";
  let copiedUpTo = 0;
  for (const occurrence of findOccurrences(tokens)) {
    const token = tokens[occurrence.index];
    const term = terms.get(token.text.slice(1));
    if (term === undefined) continue;
    const { start = token.start, end = token.end, text } = buildReplacement(tokens, occurrence, term);
    result += `${sparql.slice(copiedUpTo, start)} ${text} `;
    copiedUpTo = end;
  }
  return result + sparql.slice(copiedUpTo);
}

/** Return declarations for the profile's prefixes that a text uses but does not declare. */
export function buildPrologue(sparql, namespaces) {
  const declared = declaredPrefixes(sparql);
  return [...usedPrefixes(sparql)]
    .filter(name => !declared.has(name) && Object.hasOwn(namespaces, name))
    .map(name => `PREFIX ${name}: ${serializeIri(namespaces[name])} `)
    .join("");
}

/** Yield each occurrence of a variable, with its enclosing clause and nesting depths. */
function* findOccurrences(tokens) {
  let clause = "";
  let braceDepth = 0;
  let parenDepth = 0;
  for (let index = 0; index < tokens.length; index += 1) {
    const { kind, text } = tokens[index];
    const normalized = kind === "word" ? text.toUpperCase() : text;
    if (clause && parenDepth === 0 && CLAUSE_ENDS[clause].includes(normalized)) clause = "";
    if (kind === "word" && Object.hasOwn(CLAUSE_ENDS, normalized)) clause = normalized;
    if (text === "{") braceDepth += 1;
    if (text === "}") braceDepth -= 1;
    if (text === "(") parenDepth += 1;
    if (text === ")") parenDepth -= 1;
    if (kind === "variable") yield { index, clause, braceDepth, parenDepth };
  }
}

/** Return the `text` that replaces an occurrence, with `start` and `end` if it replaces more than the variable. */
function buildReplacement(tokens, { index, clause, braceDepth, parenDepth }, term) {
  const variable = tokens[index].text;
  const previous = upperText(tokens[index - 1]);
  const enclosingKeyword = previous === "(" ? upperText(tokens[index - 2]) : null;
  if (previous === "AS" || previous === "VALUES" || enclosingKeyword === "VALUES") {
    throw new Error(`cannot bind ${variable}: the text assigns it`);
  }
  if (enclosingKeyword === "BOUND")
    return { start: tokens[index - 2].start, end: tokens[index + 1].end, text: "(true)" };
  if (!clause || parenDepth !== 0) return { text: term };
  if (clause !== "SELECT") return { text: `(${term})` };
  if (braceDepth > 0) throw new Error(`this page cannot bind ${variable}, because a subselect projects it`);
  return { text: `(${term} AS ${variable})` };
}

/** Convert user input to one SPARQL term of the binding's type. Throw if the input is invalid for that type. */
export function serializeTerm(value, { type = "literal", datatype, language, defaults = [] }, namespaces) {
  if (type === "uri") return serializeIri(expandPrefixedName(value, namespaces));
  if (type === "bnode") {
    if (!/^(_:)?[A-Za-z0-9_]+$/.test(value)) throw new Error(`${value} is not a blank node label`);
    return `_:${value.replace(/^_:/, "")}`;
  }
  const datatypeIri = datatype && serializeIri(expandPrefixedName(datatype, namespaces));
  // The profile's own defaults are used as written, without validation.
  const isDefault = value && defaults.includes(value);
  const lexicalForm = datatypeIri && !isDefault ? validateLexicalForm(value, datatypeIri.slice(1, -1)) : value;
  const quoted = `"${lexicalForm.replace(/[\\"\n\r\t\b\f]/g, character => ESCAPES[character])}"`;
  if (language) {
    if (!/^[A-Za-z]+(-[A-Za-z0-9]+)*$/.test(language)) throw new Error(`${language} is not a language tag`);
    return `${quoted}@${language}`;
  }
  return datatypeIri ? `${quoted}^^${datatypeIri}` : quoted;
}

function expandPrefixedName(name, namespaces) {
  const [prefix, ...localParts] = name.split(":");
  if (localParts.length && Object.hasOwn(namespaces, prefix)) return namespaces[prefix] + localParts.join(":");
  if (prefix === "xsd" && localParts.length) return `http://www.w3.org/2001/XMLSchema#${localParts.join(":")}`;
  return name;
}

function serializeIri(text) {
  if (!/^[A-Za-z][A-Za-z0-9+.\-]*:[^<>"{}|^`\\\x00-\x20]*$/.test(text)) {
    throw new Error(`${text || "an empty value"} is not an IRI`);
  }
  return `<${text}>`;
}
