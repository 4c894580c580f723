// Titles of queries, for tabs, tiles and notifications. A query's first comment is its title, so the title travels with it.

import { shortName } from "../rdf/term_view.js";
import { tokenize, upperText } from "../rdf/tokenizer.js";

const TITLE_COMMENT = /^(?:\s*PREFIX[^>\n]*>)*\s*#+[ \t]*(\S.*)/i;
const MAX_TITLE_CHARACTERS = 80;

/** Return a query's leading comment, or else the first class that it matches, or else its selected variables. */
export function queryTitle(sparql) {
  const tokens = tokenize(sparql);
  const title = TITLE_COMMENT.exec(sparql)?.[1] || findClassName(tokens) || listVariables(tokens) || "Untitled query";
  return title.trim().slice(0, MAX_TITLE_CHARACTERS);
}

function findClassName(tokens) {
  const token = tokens.find(
    ({ kind }, index) => ["pname", "iri"].includes(kind) && ["a", "rdf:type"].includes(tokens[index - 1]?.text),
  );
  const name = token?.kind === "iri" ? shortName(token.text.slice(1, -1)) : token?.text.replace(/^[^:]*:/, "");
  return name?.replaceAll("_", " ");
}

/** List the columns of the results, without the variables that expressions only read. */
function listVariables(tokens) {
  const start = tokens.findIndex(token => upperText(token) === "SELECT");
  const names = new Set();
  let depth = 0;
  for (let index = start + 1; start >= 0 && index < tokens.length; index += 1) {
    const { kind, text } = tokens[index];
    if (text === "{" && depth === 0) break;
    if (text === "(") depth += 1;
    if (text === ")") depth -= 1;
    const isColumn = depth === 0 || (depth === 1 && upperText(tokens[index - 1]) === "AS");
    if (kind === "variable" && isColumn) names.add(text.slice(1));
  }
  return [...names].join(", ");
}
