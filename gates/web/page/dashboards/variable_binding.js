// Replacement of a variable by one term, in the query or the update of a tile.
//
//     SELECT ?v                  SELECT (term AS ?v)
//     GROUP BY ?v, ORDER BY ?v   GROUP BY (term)
//     BOUND(?v)                  (true)
//     AS ?v, VALUES ?v           an error, because the text assigns ?v
//     SELECT ?v in a subselect   SELECT (term AS ?v_1), because the outer query may assign ?v

import { applyEdits, tokenize, upperText } from "../rdf/tokenizer.js";

const MODIFIER_ENDS = ["HAVING", "ORDER", "LIMIT", "OFFSET", "VALUES", "}", "GROUP"];
const CLAUSE_ENDS = { SELECT: ["WHERE", "FROM", "{"], GROUP: MODIFIER_ENDS, ORDER: MODIFIER_ENDS };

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
