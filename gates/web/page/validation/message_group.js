// The results that have one severity and one message. The page subscribes to them only while their group is open.

import { blankNodeButton } from "../data/blank_node_dialog.js";
import { queryParameters } from "../query/query_route.js";
import { findReportSource } from "../rdf/derived_graphs.js";
import { chooseLabel } from "../rdf/labels.js";
import { renderCuttableLink, renderResourceLink, shortName } from "../rdf/term_view.js";
import { QueryResults } from "../results/query_results.js";
import { createProblemNotice } from "../results/results_status.js";
import { el, pluralize, setText } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { Grid, setCellContent } from "../ui/grid.js";
import { icon } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import {
  MAX_RESULTS,
  buildEditableGroupQuery,
  buildGroupQuery,
  buildTitlesQuery,
  writeFocusNodePattern,
} from "./report_queries.js";
import { messageText, renderNode, renderPath } from "./result_view.js";
import { severityBadge } from "./severities.js";

// [heading, function that renders a row's cell, function that says whether a row needs the column]
const COLUMNS = [
  ["Resource", renderFocusNode, () => true],
  ["Property", renderPath, row => row.path],
  ["Value", row => renderNode(row.value), row => row.path && row.value], // without a path, the value is the resource
  ["Graph", renderGraph, row => findReportSource(row.report.value)],
];

/** Expandable row with a message and its count, which opens a live table of the results. */
export class MessageGroup {
  /**
   * @param report The IRI of a report, or null for all reports.
   * @param terms The group's `severity` and `message`.
   * @param onToggle Called with whether the group is open.
   */
  constructor(report, terms, onToggle) {
    Object.assign(this, { report, terms });
    this.countLabel = el("span", { class: "muted result-count" });
    this.note = el("span", { class: "muted spacer" });
    this.body = el("div");
    this.element = el(
      "details",
      { class: "message-group" },
      el(
        "summary",
        {},
        icon("ChevronRight"),
        severityBadge(terms.severity),
        el("span", { class: "result-message" }, messageText(terms.message)),
        this.countLabel,
      ),
      this.body,
    );
    this.element.addEventListener("toggle", () => {
      if (!this.element.isConnected) return; // the event is asynchronous, and the group may be gone
      this.unsubscribe();
      if (this.element.open) this.subscribe();
      onToggle(this.element.open);
    });
  }

  setCount(count) {
    setText(this.countLabel, pluralize(count, "result"));
    setText(this.note, count > MAX_RESULTS ? `Only the first ${formatNumber(MAX_RESULTS)} are shown.` : "");
  }

  subscribe() {
    const results = (this.results = new QueryResults());
    const loading = el("span", {}, "Loading…");
    let columns = [];
    const { severity, message } = this.terms;
    const titles = (this.titles = new QueryResults());
    let titleRowsByNode = new Map();
    const grid = new Grid(`${shortName(severity.value)}: ${messageText(message)}`, {
      renderCells: row => columns.map(([, renderCell]) => renderCell(row)),
      updateCells: (row, [cell]) => {
        if (row.resource.type !== "bnode") return;
        const title = chooseLabel((titleRowsByNode.get(row.resource.value) ?? []).map(({ title }) => title)) ?? "";
        if (cell.dataset.title === title) return;
        cell.dataset.title = title;
        setCellContent(
          cell,
          blankNodeButton(title, () => writeFocusNodePattern(row)),
        );
      },
    });
    titles.addEventListener("rows", () => {
      titleRowsByNode = Map.groupBy(titles.rows(), ({ resource }) => resource.value);
      grid.refresh();
    });
    const render = () => {
      const rows = results.rows();
      const needed = COLUMNS.filter(([, , isNeeded]) => rows.some(isNeeded));
      const headings = needed.map(([heading]) => heading);
      if (headings.join() !== columns.map(([heading]) => heading).join()) grid.setColumns(headings);
      columns = needed;
      loading.remove();
      grid.element.hidden = rows.length === 0;
      grid.setRows(rows.length, index => rows[index]);
      if (titles.state === "idle" && rows.some(({ resource }) => resource.type === "bnode"))
        titles.run(buildTitlesQuery(this.report, this.terms), { isLive: true });
    };
    for (const type of ["rows", "rejected"]) results.addEventListener(type, render);
    grid.element.hidden = true;
    const sparql = buildEditableGroupQuery(this.report, this.terms);
    const href = routeHref("query", queryParameters({ sparql, isLive: true }));
    this.body.append(
      createProblemNotice(results),
      grid.element,
      el("p", { class: "tools" }, loading, this.note, el("a", { href }, "Open as query")),
    );
    results.run(buildGroupQuery(this.report, this.terms), { isLive: true });
  }

  unsubscribe() {
    this.results?.stop();
    this.titles?.stop();
    this.results = this.titles = null;
    this.body.replaceChildren();
  }
}

function renderFocusNode({ resource }) {
  return resource.type === "uri" ? renderCuttableLink(resource) : renderNode(resource);
}

function renderGraph({ report }) {
  const source = findReportSource(report.value);
  return source ? renderResourceLink(source) : el("span", { class: "muted" }, "Default");
}
