// The parts of a validation result as people read them.
//
// A result has the terms `severity` and `message`, and perhaps `resource`, `path`, `inversePath`, `pathText` and
// `value`. Its `graph` is the IRI of the validated graph, or null for the default graph.

import { languageRank } from "../rdf/labels.js";
import { renderResourceLink, renderTerm } from "../rdf/term_view.js";
import { serializeTerm } from "../rdf/terms.js";
import { el } from "../ui/dom.js";
import { severityBadge } from "./severities.js";

export const messageText = message => message.value.trim() || "No message";

/** Among the rows of one shape or result, return those whose `message` is in the language that the user prefers. */
export function keepPreferredLanguage(rows) {
  const language = ({ message }) => message["xml:lang"] ?? "";
  const [best] = rows.toSorted(
    (a, b) => languageRank(a.message) - languageRank(b.message) || language(a).localeCompare(language(b)),
  );
  return rows.filter(row => language(row) === language(best));
}

/** Render a focus node or a value. The label of a blank node means nothing to people. */
export function renderNode(term) {
  if (term?.type === "bnode") return el("span", { class: "muted", title: serializeTerm(term) }, "Blank node");
  return term?.value === "" ? el("span", { class: "muted" }, "Empty text") : renderTerm(term);
}

/** Render the path of a result. A path of several properties is shown in SPARQL's syntax. */
export function renderPath({ path, inversePath, pathText }) {
  if (inversePath?.type === "uri") return el("span", {}, "inverse of ", renderTerm(inversePath));
  return pathText ? el("code", { title: pathText.value }, pathText.value) : renderTerm(path);
}

/** Render a result as an item of a list with the class `result-list`. */
export function renderResultItem(result) {
  const details = [
    ["Resource", renderNode(result.resource)],
    ["Property", renderPath(result)],
    ["Value", result.path && renderNode(result.value)], // without a path, the value is the resource itself
    ["Graph", result.graph && renderResourceLink(result.graph)],
  ]
    .filter(([, content]) => content)
    .map(([name, content]) => el("div", {}, el("dt", {}, name), el("dd", {}, content)));
  return el(
    "li",
    {},
    severityBadge(result.severity),
    el("span", { class: "result-message" }, messageText(result.message)),
    details.length > 0 && el("dl", {}, ...details),
  );
}
