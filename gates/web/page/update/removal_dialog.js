// The question before an update removes data. The broker translates the update into queries, so the preview only reads.

import { explainRemovals, selectRows } from "../api/broker.js";
import { errorRanges } from "../editor/syntax_errors.js";
import { termText } from "../rdf/term_view.js";
import { serializeTerm } from "../rdf/terms.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, pluralize } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { renderTable } from "../ui/table.js";

export const CANCELED_MESSAGE = "Canceled: the update was not sent";
const SAMPLE_SIZE = 5;
const TIMEOUT_MS = 10_000;
const MAY_REMOVE = /DELETE|CLEAR|DROP|MOVE|COPY|\\u/i; // an escape could spell a keyword

/**
 * Return whether an update may be sent: it certainly removes nothing, or the user has agreed. Throw on a syntax error.
 *
 * @param settings `graphs` has the protocol's dataset parameters. With `allowsReplacement`, there is no question if the
 *   update removes at most one value for each property that it sets again.
 */
export async function confirmRemovals(sparql, { graphs = {}, allowsReplacement = false } = {}) {
  if (!MAY_REMOVE.test(sparql)) return true;
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  try {
    const preview = await explainRemovals(sparql, graphs, signal);
    if (!preview.can_remove) return true;
    // Oxigraph returns no row at all if it can tell from the text that nothing matches.
    const count = Number((await selectRows(preview.count_query, signal))[0]?.count.value ?? 0);
    if (count === 0 && preview.caveats.length === 0) return true;
    if (allowsReplacement && preview.replaces > 0 && count <= preview.replaces) return true;
    if (count === 0)
      return askWithoutCount(`None were found, but that is only an estimate. ${preview.caveats.join(" ")}`);
    return askWithCount(
      count,
      await selectRows(`${preview.quads_query} LIMIT ${SAMPLE_SIZE}`, signal).catch(() => []),
      preview,
    );
  } catch (error) {
    if (error.status === 401 || errorRanges(sparql, error.message).length) throw error;
    return askWithoutCount(
      signal.aborted ? `Counting took more than ${TIMEOUT_MS / 1000} seconds.` : `Counting failed: ${error.message}`,
    );
  }
}

function askWithCount(count, quads, { caveats, replaces }) {
  const verb = replaces ? "Replace" : "Remove";
  return ask(
    `${verb} ${caveats.length ? "about " : ""}${pluralize(count, "triple")}?`,
    verb,
    el("p", {}, `This update removes ${replaces ? "the old values" : "data from the broker"}. It cannot be undone.`),
    caveats.length > 0 && warning(`The number is an estimate. ${caveats.join(" ")}`),
    quads.length > 0 && renderQuads(quads),
    quads.length > 0 &&
      count > quads.length &&
      el("p", { class: "muted" }, `and ${formatNumber(count - quads.length)} more`),
  );
}

function askWithoutCount(reason) {
  return ask(
    "This update may remove data",
    "Send anyway",
    el("p", {}, "The number of triples that it removes is unknown. It cannot be undone."),
    warning(reason),
  );
}

function ask(title, action, ...content) {
  return confirmDialog({
    title,
    action,
    isDestructive: true,
    content: [el("div", { class: "removal-preview" }, ...content)],
  });
}

const warning = text => el("p", { class: "notice warning" }, text);

function renderQuads(quads) {
  const headings = ["Subject", "Predicate", "Object", ...(quads.some(quad => quad.graph.value) ? ["Graph"] : [])];
  const renderCell = (quad, name) =>
    name === "graph" && !quad.graph.value
      ? el("td", { class: "muted" }, "Default")
      : el("td", { title: serializeTerm(quad[name]) }, termText(quad[name]));
  const rows = quads.map(quad => el("tr", {}, ...headings.map(heading => renderCell(quad, heading.toLowerCase()))));
  return renderTable(null, headings, rows, { tabindex: 0, role: "group", "aria-label": "Triples to remove" });
}
