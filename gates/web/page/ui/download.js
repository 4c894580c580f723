// Saving query results as files.

import { plainValue } from "../rdf/terms.js";

/** Serialize rows as CSV (SPARQL 1.1 Query Results CSV, 3). */
export const resultsToCsv = (variables, rows) =>
  csvLine(variables) + rows.map(row => csvLine(variables.map(name => plainValue(row[name])))).join("");

export const csvLine = values => `${values.map(value => quoteField(escapeFormula(String(value)))).join(",")}\r\n`;

/** Make the browser save a text as a file. */
export function downloadFile(fileName, type, text) {
  const url = URL.createObjectURL(new Blob([text], { type }));
  const link = document.createElement("a");
  link.href = url;
  link.download = fileName;
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}

/** Put an apostrophe before text that a spreadsheet would run as a formula. Signed numbers are unchanged. */
function escapeFormula(text) {
  return /^\s*[=+@-]/.test(text) && Number.isNaN(Number(text)) ? `'${text}` : text;
}

function quoteField(text) {
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
