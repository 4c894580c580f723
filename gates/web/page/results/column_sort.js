// Sorting of rows by their columns, as when the user clicks a heading. A query's ORDER BY is the broker's work.

import { termText } from "../rdf/term_view.js";
import { termToNumber, termToTimestamp } from "../rdf/terms.js";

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
