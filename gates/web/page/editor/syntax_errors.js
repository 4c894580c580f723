// Finds the position in the editor that a syntax error points to. The message itself comes from the broker, unchanged.

import { tokenize } from "../rdf/tokenizer.js";

const ERROR_POSITION = /^Parsing failed: line (\d+), column (\d+)/;

/** Return the ranges to mark, as [[from, to], ...]. An error at the end of the text marks the last token. */
export function errorRanges(sparql, message) {
  const [, line, column] = ERROR_POSITION.exec(message) ?? [];
  const tokens = tokenize(sparql);
  if (line === undefined || tokens.length === 0) return [];
  const lines = sparql.split("\n");
  const lineStart = lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, 0);
  // The broker counts code points from 1, and JavaScript counts UTF-16 units from 0.
  const offset = lineStart + [...(lines[line - 1] ?? "")].slice(0, column - 1).join("").length;
  const { start, end } = tokens.find(token => token.end > offset) ?? tokens.at(-1);
  return [[start, end]];
}
