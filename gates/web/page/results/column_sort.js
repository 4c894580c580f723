// Sorting of rows by their columns, as when the user clicks a heading. A query's ORDER BY is the broker's work.

import { termText } from "../rdf/term_view.js";
import { termToNumber, termToTimestamp } from "../rdf/terms.js";

/**
 * Return a row's sort key, [rank of the term's type, value, digits], for each [variable, isDescending, isByName] in
 * `order`. The `digits` are a decimal number, which decides between values that JavaScript rounds to the same number.
 *
 * With `isByName`, resources are sorted by the names that the page shows, with "Room 9" before "Room 10".
 */
export const sortKeys = (row, order) => order.map(([name, , isByName]) => termSortKey(row[name], isByName));

const DECIMAL = /^([+-]?)(\d*)\.?(\d*)$/;

// A number with more digits is greater, so its length comes first.
const naturalKey = text =>
  text.toLowerCase().replace(/0*(\d+)/g, (_, digits) => String(digits.length).padStart(4, "0") + digits);

function termSortKey(term, isByName) {
  if (!term) return [0, 0];
  if (term.type === "bnode") return [1, term.value];
  if (term.type === "uri") return [2, isByName ? naturalKey(termText(term)) : term.value];
  const number = termToNumber(term);
  if (number !== null) return [3, number, term.value];
  const timestamp = termToTimestamp(term);
  if (timestamp === null) return [5, String(term.value)];
  return [4, timestamp, /\.\d+/.exec(term.value)?.[0] ?? "0"];
}

const compareValues = (a, b) => (a < b ? -1 : Number(a > b));

/** Compare the texts of two decimal numbers exactly. Return 0 for other texts, such as a double with an exponent. */
function compareDigits(textA, textB) {
  if (textA === textB) return 0;
  const matches = [textA, textB].map(text => DECIMAL.exec(text));
  if (matches.includes(null)) return 0;
  const scale = Math.max(...matches.map(([, , , fraction]) => fraction.length));
  return compareValues(
    ...matches.map(([, sign, whole, fraction]) => BigInt(`${sign}0${whole}${fraction.padEnd(scale, "0")}`)),
  );
}

export function compareSortKeys(keysA, keysB, order) {
  for (const [index, [, isDescending]] of order.entries()) {
    const [[rankA, valueA, digitsA], [rankB, valueB, digitsB]] = [keysA[index], keysB[index]];
    const difference = rankA - rankB || compareValues(valueA, valueB) || compareDigits(digitsA, digitsB);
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
