// The severities of validation results (SHACL, 2.1.4). A shape can also have a severity of its own, which ranks last.

import { shortName } from "../rdf/term_view.js";
import { el, pluralize } from "../ui/dom.js";

export const SHACL = "http://www.w3.org/ns/shacl#";
export const VIOLATION = { type: "uri", value: `${SHACL}Violation` };
const STYLES = new Map([
  [VIOLATION.value, "error"],
  [`${SHACL}Warning`, "warning"],
  [`${SHACL}Info`, "info"],
]);
const WORST_FIRST = [...STYLES.keys()];

const rank = ({ value }) => (STYLES.has(value) ? WORST_FIRST.indexOf(value) : WORST_FIRST.length);

/** Compare two objects by their term `severity`, so that the worst comes first. */
export const compareSeverities = (a, b) => rank(a.severity) - rank(b.severity);

/** Create a badge with the name of a severity. */
export const severityBadge = (severity, text = shortName(severity.value)) =>
  el("span", { class: `badge severity ${STYLES.get(severity.value) ?? ""}`, title: severity.value }, text);

/** Create a badge such as "2 warnings". */
export function severityCountBadge(severity, count) {
  const name = shortName(severity.value);
  const text = STYLES.has(severity.value)
    ? pluralize(count, name.toLowerCase())
    : `${name}: ${pluralize(count, "result")}`;
  return severityBadge(severity, text);
}
