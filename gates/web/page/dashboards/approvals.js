// The buttons that the viewer has allowed to run without a question.
//
// A button's update comes from the dashboard, its variables from the link, and the row's values from the data. Other
// users control all three, but the update runs with the viewer's rights. So an approval leaves only the row's values
// open, and only where they can neither choose a graph nor be read as anything but a term.

import { brokerUrl } from "../api/settings.js";
import { tokenize, upperText } from "../rdf/tokenizer.js";
import { loadValue, saveValue } from "../ui/storage.js";

const STORAGE_KEY = "approved-actions";
const MAX_APPROVALS = 100;
const MAX_STORED_CHARACTERS = 500_000; // the browser's storage also holds the viewer's queries and dashboards
const KEYWORDS_BEFORE_GRAPH = new Set(["GRAPH", "SERVICE", "SILENT"]);

const loadApprovals = () => [loadValue(STORAGE_KEY) ?? []].flat();
const identify = subject => JSON.stringify([brokerUrl, subject]); // brokers below one origin share the storage

/** Return whether the viewer has approved exactly this subject, which is any JSON value. */
export const isApproved = subject => loadApprovals().includes(identify(subject));

export function saveApproval(subject) {
  const approvals = [...loadApprovals(), identify(subject)].slice(-MAX_APPROVALS);
  while (approvals.join("").length > MAX_STORED_CHARACTERS) approvals.shift();
  saveValue(STORAGE_KEY, approvals);
}

/** Return whether a variable stands for a graph or a service, as in `GRAPH ?g`, or outside all braces, as in `WITH ?g`. */
export function hasVariableGraph(sparql) {
  let depth = 0;
  return tokenize(sparql).some(({ kind, text }, index, tokens) => {
    if (text === "{") depth += 1;
    if (text === "}") depth -= 1;
    return kind === "variable" && (depth <= 0 || KEYWORDS_BEFORE_GRAPH.has(upperText(tokens[index - 1])));
  });
}

/**
 * Return whether the broker may find strings and comments in other places than the page does.
 *
 * In `FILTER(?a<'b>')`, the page takes `<'b>` for an IRI. A value that it binds after that could end a string.
 */
export function isAmbiguous(sparql) {
  const openBrackets = [];
  return tokenize(sparql).some(({ kind, text }, index, tokens) => {
    if (text === "{" || text === "(") openBrackets.push(text);
    if (text === "}" || text === ")") openBrackets.pop();
    if (kind !== "iri") return kind === "other" && "\\\"'".includes(text);
    const previous = tokens[index - 1];
    const followsOperand = openBrackets.at(-1) === "(" && (previous.kind !== "other" || ")}>".includes(previous.text));
    return (followsOperand || previous?.text === "<") && /['#()]/.test(text);
  });
}
