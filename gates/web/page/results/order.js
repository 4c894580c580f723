// Sorting of result rows (SPARQL 1.1, 15.1). A notification has no positions for its rows, so the page sorts them itself.

import { termText } from "../rdf/term_view.js";
import { termToNumber, termToTimestamp } from "../rdf/terms.js";
import { tokenize, upperText } from "../rdf/tokenizer.js";

const ORDER_BY_ENDS = new Set(["LIMIT", "OFFSET", "VALUES"]);

/** Return a query's ORDER BY as [[variable, isDescending], ...]. Return null if it sorts by an expression. */
export function parseOrderBy(sparql) {
  const tokens = tokenize(sparql);
  const order = [];
  for (
    let index = findOrderBy(tokens);
    index < tokens.length && !ORDER_BY_ENDS.has(upperText(tokens[index]));
    index += 1
  ) {
    const [token, open, argument, close] = tokens.slice(index, index + 4);
    const keyword = upperText(token);
    if (token.kind === "variable") {
      order.push([token.text.slice(1), false]);
    } else if (
      ["ASC", "DESC"].includes(keyword) &&
      open?.text === "(" &&
      argument?.kind === "variable" &&
      close?.text === ")"
    ) {
      order.push([argument.text.slice(1), keyword === "DESC"]);
      index += 3;
    } else {
      return null;
    }
  }
  // A variable decides nothing after its first occurrence.
  return [...Map.groupBy(order, ([name]) => name).values()].map(([condition]) => condition);
}

/** Return the index of the token after the top-level ORDER BY, or the number of tokens if there is none. */
function findOrderBy(tokens) {
  let depth = 0;
  for (const [index, token] of tokens.entries()) {
    if (token.text === "{") depth += 1;
    else if (token.text === "}") depth -= 1;
    else if (depth === 0 && upperText(token) === "ORDER" && upperText(tokens[index + 1]) === "BY") return index + 2;
  }
  return tokens.length;
}

/**
 * Return a row's sort key, [rank of the term's type, value], for each [variable, isDescending, isByName] in `order`.
 *
 * With `isByName`, resources are sorted by the names that the page shows, with "Room 9" before "Room 10".
 */
export const sortKeys = (row, order) => order.map(([name, , isByName]) => termSortKey(row[name], isByName));

const naturalKey = text => text.toLowerCase().replace(/\d+/g, digits => digits.padStart(16, "0"));

function termSortKey(term, isByName) {
  if (!term) return [0, 0];
  if (term.type === "bnode") return [1, term.value];
  if (term.type === "uri") return [2, isByName ? naturalKey(termText(term)) : term.value];
  const number = termToNumber(term);
  if (number !== null) return [3, number];
  const timestamp = termToTimestamp(term);
  return timestamp === null ? [5, String(term.value)] : [4, timestamp];
}

export function compareSortKeys(keysA, keysB, order) {
  for (const [index, [, isDescending]] of order.entries()) {
    const [[rankA, valueA], [rankB, valueB]] = [keysA[index], keysB[index]];
    const difference = rankA - rankB || (valueA < valueB ? -1 : Number(valueA > valueB));
    if (difference) return isDescending ? -difference : difference;
  }
  return 0;
}

/** Return rows sorted by their first variable, then by their second, and so on. */
export function sortByAllColumns(variables, rows) {
  const order = variables.map(name => [name, false]);
  return rows
    .map(row => [sortKeys(row, order), row])
    .sort(([a], [b]) => compareSortKeys(a, b, order))
    .map(([, row]) => row);
}
