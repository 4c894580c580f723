// Saving query results as files.

import { plainValue } from "../rdf/terms.js";

// A spreadsheet that separates cells by semicolons or tabs ignores the quotes of a field in the middle of a line. So a
// cell can also start after such a separator or a line break within a field.
const FORMULA_START = /(?<=^|[;\t\r\n])(?=[[\s"]--[\t\r\n]]*[=+@\-＝＋＠－])/gv;

/** Serialize rows as CSV (SPARQL 1.1 Query Results CSV, 3). */
export const resultsToCsv = (variables, rows) =>
  csvLine(variables) + rows.map(row => csvLine(variables.map(name => plainValue(row[name])))).join("");

/** Serialize a line of CSV, with an apostrophe before text that a spreadsheet would run as a formula. */
export function csvLine(values) {
  const texts = values.map(String);
  // Such a spreadsheet reads the whole line as one cell, so that unquoted text could continue a signed number.
  const quotesAllText = isNumber(texts[0]) && /^\s*[+-]/.test(texts[0]);
  const fields = texts.map(text => {
    if (isNumber(text) && !/[\t\r\n]/.test(text)) return text;
    const safeText = text.replace(FORMULA_START, "'");
    return quotesAllText || /[",;\t\r\n]/.test(text) ? `"${safeText.replaceAll('"', '""')}"` : safeText;
  });
  return `${fields.join(",")}\r\n`;
}

const isNumber = text => !Number.isNaN(Number(text));

/** Return a file's name without its extension. It says if the file lacks some of the data. */
export const nameFile = (name, isWhole) => (isWhole ? name : `${name}-incomplete`);

/** Make the browser save a text as a file. */
export function downloadFile(fileName, type, text) {
  const url = URL.createObjectURL(new Blob([text], { type }));
  const link = document.createElement("a");
  link.href = url;
  link.download = fileName;
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}
