// A blank node has no page, so a dialog shows its triples. SPARQL cannot name the node, so a pattern must lead to it.

import { selectRows } from "../api/broker.js";
import { showDialog } from "../ui/dialog.js";
import { button, el } from "../ui/dom.js";
import { renderTable } from "../ui/table.js";
import { renderNode } from "../validation/result_view.js";
import { inAnyGraph } from "./dataset_statistics.js";

const MAX_TRIPLES = 200;

/**
 * Create the button that shows the triples around a blank node.
 *
 * @param title The node's label, or undefined.
 * @param writePattern Returns a pattern that binds ?node to the node, or a promise of that.
 */
export const blankNodeButton = (title, writePattern) =>
  button(title || "Blank node…", () => showBlankNode(title || "Blank node", writePattern), {
    class: "text blank-node-button",
  });

function buildTriplesQuery(pattern) {
  const branch = triple => `{ ${pattern} ${inAnyGraph(triple)} }`;
  return `SELECT DISTINCT ?subject ?property ?object {
    ${branch("?subject ?property ?node")} UNION ${branch("?node ?property ?object")}
  } ORDER BY DESC(?subject) ?property LIMIT ${MAX_TRIPLES}`;
}

async function showBlankNode(title, writePattern) {
  const content = el("div", { class: "blank-node" }, el("p", { class: "muted" }, "Loading…"));
  showDialog(title, content);
  try {
    const triples = await selectRows(buildTriplesQuery(await writePattern()));
    content.replaceChildren(triples.length ? renderTriples(triples) : el("p", {}, "No triple has this node any more."));
    if (triples.length === MAX_TRIPLES)
      content.append(el("p", { class: "muted" }, `Only the first ${MAX_TRIPLES} triples are shown.`));
  } catch (error) {
    content.replaceChildren(el("p", { class: "notice error" }, error.message));
  }
}

function renderTriples(triples) {
  const renderCell = term => el("td", {}, term ? renderNode(term) : el("em", {}, "This node"));
  const renderRow = ({ subject, property, object }) => el("tr", {}, ...[subject, property, object].map(renderCell));
  return renderTable(null, ["Subject", "Property", "Object"], triples.map(renderRow));
}
