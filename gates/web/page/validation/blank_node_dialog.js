// A blank focus node has no page, so a dialog shows the triples by which the user can recognize it.

import { selectRows } from "../api/broker.js";
import { showDialog } from "../ui/dialog.js";
import { el } from "../ui/dom.js";
import { MAX_BLANK_NODE_TRIPLES, buildBlankNodeQuery } from "./report_queries.js";
import { renderNode } from "./result_view.js";

/** Show the triples around the focus node of a row that has `report` and `result`. */
export async function showBlankNode(row) {
  const content = el("div", { class: "blank-node" }, el("p", { class: "muted" }, "Loading…"));
  showDialog("Blank node", content);
  try {
    const triples = await selectRows(buildBlankNodeQuery(row));
    content.replaceChildren(triples.length ? renderTriples(triples) : el("p", {}, "No triple has this node any more."));
    if (triples.length === MAX_BLANK_NODE_TRIPLES)
      content.append(el("p", { class: "muted" }, `Only the first ${MAX_BLANK_NODE_TRIPLES} triples are shown.`));
  } catch (error) {
    content.replaceChildren(el("p", { class: "notice error" }, error.message));
  }
}

function renderTriples(triples) {
  const headings = ["Subject", "Property", "Object"];
  const renderCell = term => el("td", {}, term ? renderNode(term) : el("em", {}, "This node"));
  return el(
    "div",
    { class: "wide" },
    el(
      "table",
      {},
      el("thead", {}, el("tr", {}, ...headings.map(heading => el("th", {}, heading)))),
      el(
        "tbody",
        {},
        ...triples.map(({ subject, property, object }) => el("tr", {}, ...[subject, property, object].map(renderCell))),
      ),
    ),
  );
}
