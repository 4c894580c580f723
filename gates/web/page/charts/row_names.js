// Names for the rows that a drawing shows as bars, lines, tiles or markers.

import { shortName } from "../rdf/term_view.js";
import { plainValue } from "../rdf/terms.js";
import { countDistinct, lastWord } from "./columns.js";

const MAX_NAME_COLUMNS = 6;
const LABEL_WORDS = /^(label|name|title)$/;

/**
 * Return { name, iri } for each row. A name uses only as many columns as are needed to tell the rows apart.
 *
 * @param columns The `keys` that may name a row, and optionally the `time`, which is added if the keys repeat.
 * @param textOf Returns the text for a term.
 */
export function nameRows(rows, { keys, time }, textOf) {
  const scores = new Map(
    keys.map(name => [name, countDistinct(rows, [name]) + (LABEL_WORDS.test(lastWord(name)) ? 0.5 : 0)]),
  );
  const rankedKeys = keys.toSorted((a, b) => scores.get(b) - scores.get(a));
  const variables = rankedKeys.slice(0, 1);
  for (const name of [...rankedKeys.slice(1), time].filter(Boolean)) {
    if (variables.length === MAX_NAME_COLUMNS) break;
    if (countDistinct(rows, [...variables, name]) > countDistinct(rows, variables)) variables.push(name);
  }
  const describe = (row, format) =>
    variables
      .filter(name => row[name])
      .map(name => format(row[name]))
      .join(" · ");
  const entries = rows.map(row => ({
    row,
    name: describe(row, textOf),
    iri: rankedKeys.map(name => row[name]).find(term => term?.type === "uri")?.value,
  }));
  // Resources with equal labels are distinguished by the ends of their IRIs, or else by their whole IRIs.
  const formats = [term => (term.type === "uri" ? shortName(term.value) : plainValue(term)), plainValue];
  for (const namesakes of Map.groupBy(entries, ({ name }) => name).values()) {
    const count = countDistinct(
      namesakes.map(({ row }) => row),
      variables,
    );
    const format =
      count > 1 &&
      formats.find(candidate => new Set(namesakes.map(({ row }) => describe(row, candidate))).size === count);
    if (format) for (const entry of namesakes) entry.name += ` (${describe(entry.row, format)})`;
  }
  return entries.map(({ name, iri }) => ({ name, iri }));
}

/** Return a name such as "(no artist)" for a row to which `nameRows` gives none because a key is unbound, or else "". */
export function nameUnboundRow(row, { keys, time }) {
  const variable = [...keys, time].find(name => name && !plainValue(row[name]));
  return variable ? `(no ${variable})` : "";
}
