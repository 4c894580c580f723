// Forced bindings of a JSAP: replaces a variable with one term, in the same way as triplewire.jsap.
// value_lists.js handles variables with several values.
//
//     SELECT ?v                  SELECT (term AS ?v)
//     GROUP BY ?v, ORDER BY ?v   GROUP BY (term)
//     BOUND(?v)                  (true)
//     AS ?v, VALUES ?v           an error, because the text assigns ?v
//     SELECT ?v in a subselect   SELECT (term AS ?v_1), because the outer query may assign ?v

import { validateLexicalForm } from "../rdf/datatypes.js";
import { applyEdits, declaredPrefixes, tokenize, upperText, usedPrefixes } from "../rdf/tokenizer.js";

const MODIFIER_ENDS = ["HAVING", "ORDER", "LIMIT", "OFFSET", "VALUES", "}", "GROUP"];
const CLAUSE_ENDS = { SELECT: ["WHERE", "FROM", "{"], GROUP: MODIFIER_ENDS, ORDER: MODIFIER_ENDS };
const ESCAPES = { "\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "\t": "\\t", "\b": "\\b", "\f": "\\f" };

/**
 * Replace variables in a query or update. `terms` maps variable names to terms in SPARQL syntax.
 *
 * @param listMoreEdits Gets the result of `scanTokens` and `terms`, and returns further edits as { start, end, text }.
 */
export function bindVariables(sparql, terms, listMoreEdits = () => []) {
  const tokens = scanTokens(sparql);
  const replacements = tokens.flatMap(({ kind, text, start, end }, index) => {
    const term = kind === "variable" ? terms.get(text.slice(1)) : undefined;
    return term === undefined ? [] : { start, end, ...buildReplacement(tokens, index, term) };
  });
  const edits = [...listMoreEdits(tokens, terms), ...replacements];
  const paddedEdits = edits.map(({ start, end, text }) => [start, end, ` ${text} `]);
  return applyEdits(sparql, paddedEdits);
}

/** Return declarations for the profile's prefixes that a text uses but does not declare. */
export function buildPrologue(sparql, namespaces) {
  const declared = declaredPrefixes(sparql);
  return [...usedPrefixes(sparql)]
    .filter(name => !declared.has(name) && Object.hasOwn(namespaces, name))
    .map(name => `PREFIX ${name}: ${serializeIri(namespaces[name])} `)
    .join("");
}

/**
 * Tokenize a text, and give each token its `clause`, its `parenDepth` within its braces, and an `aliasSuffix`.
 *
 * With that suffix, a replaced variable can be assigned at the token. AS must not assign a variable that is in scope
 * (SPARQL 1.1, 18.2.1), so the suffix differs inside each SELECT that lists its columns, and never reaches the results.
 */
function scanTokens(sparql) {
  const tokens = tokenize(sparql);
  const usedNumbers = new Set(tokens.map(({ kind, text }) => kind === "variable" && text.split("_").at(-1)));
  let number = 0;
  const createSuffix = () => {
    do number += 1;
    while (usedNumbers.has(String(number)));
    return `_${number}`;
  };
  const createScope = aliasSuffix => ({ clause: "", parenDepth: 0, aliasSuffix, innerSuffix: aliasSuffix });
  const scopes = [createScope("")];
  return tokens.map(token => {
    const [scope, text] = [scopes.at(-1), upperText(token)];
    if (scope.clause && scope.parenDepth === 0 && CLAUSE_ENDS[scope.clause].includes(text)) scope.clause = "";
    if (Object.hasOwn(CLAUSE_ENDS, text)) scope.clause = text;
    if (text === "SELECT") scope.innerSuffix = createSuffix();
    if (text === "*" && scope.clause === "SELECT" && scope.parenDepth === 0) scope.innerSuffix = scope.aliasSuffix;
    if (text === "{") scopes.push(createScope(scope.innerSuffix));
    if (text === "}" && scopes.length > 1) scopes.pop();
    if (text === "(") scope.parenDepth += 1;
    if (text === ")") scope.parenDepth -= 1;
    return Object.assign(token, scope);
  });
}

/** Return the `text` that replaces an occurrence, with `start` and `end` if it replaces more than the variable. */
function buildReplacement(tokens, index, term) {
  const { text: variable, clause, parenDepth, aliasSuffix } = tokens[index];
  const previous = upperText(tokens[index - 1]);
  const enclosingKeyword = previous === "(" ? upperText(tokens[index - 2]) : null;
  if (previous === "AS" || previous === "VALUES" || enclosingKeyword === "VALUES") {
    throw new Error(`cannot bind ${variable}: the text assigns it`);
  }
  if (enclosingKeyword === "BOUND")
    return { start: tokens[index - 2].start, end: tokens[index + 1].end, text: "(true)" };
  if (!clause || parenDepth !== 0) return { text: term };
  if (clause !== "SELECT") return { text: `(${term})` };
  return { text: `(${term} AS ${variable}${aliasSuffix})` };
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
