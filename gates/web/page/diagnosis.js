// Finds the place in the editor that a syntax error points to. The message itself comes from the broker, unchanged.

import { tokens } from "./tokens.js";

const POSITION = /^Parsing failed: line (\d+), column (\d+)/;

// Return the ranges to mark, as [[from, to], ...]. An error at the end of the text marks the last token.
export function errorRanges(sparql, message) {
  const [, line, column] = POSITION.exec(message) ?? [];
  const all = tokens(sparql);
  if (line === undefined || all.length === 0) return [];
  const lines = sparql.split("\n");
  const lineStart = lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, 0);
  // The broker counts code points from 1, and JavaScript counts UTF-16 units from 0.
  const offset = lineStart + [...(lines[line - 1] ?? "")].slice(0, column - 1).join("").length;
  const { start, end } = all.find(token => token.end > offset) ?? all.at(-1);
  return [[start, end]];
}
