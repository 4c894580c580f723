// The validation results on a resource's page: a list, and marks in the tables of its properties and references.

import { isValidationEnabled } from "../api/settings.js";
import { findReportSource } from "../rdf/derived_graphs.js";
import { rowKey } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { arrangeChildren, el, setText, toolRow } from "../ui/dom.js";
import { routeHref } from "../ui/router.js";
import { MAX_RESULTS, buildResourceQuery } from "./report_queries.js";
import { keepPreferredLanguage, messageText, renderResultItem } from "./result_view.js";
import { compareSeverities, severityBadge } from "./severities.js";

const MAX_LISTED_RESULTS = 50;
const SHOWN_TERMS = ["severity", "message", "report", "pathText", "value"];

/** Section with the live results whose focus node is a resource. It is hidden while there are none. */
export class ResourceValidation {
  /** @param propertiesTable, referencesTable The ResourceTriples that have the resource as subject and as object. */
  constructor(propertiesTable, referencesTable) {
    this.tables = [propertiesTable, referencesTable];
    this.current = []; // the worst first
    this.itemsByKey = new Map();
    this.results = new QueryResults();
    this.note = el("span", { class: "muted spacer" });
    this.list = el("ul", { class: "result-list", tabindex: 0, "aria-label": "Validation results" });
    this.element = el(
      "section",
      { class: "card resource-validation", hidden: true },
      toolRow(el("h3", {}, "Validation"), this.note, el("a", { href: routeHref("validation") }, "Whole report")),
      this.list,
    );
    for (const type of ["rows", "rejected"]) this.results.addEventListener(type, () => this.render());
  }

  /** Subscribe to the results about a resource, unless the broker does not validate. */
  subscribe(iri) {
    if (!isValidationEnabled) return;
    const [properties, references] = this.tables;
    properties.decorateRow = (row, [propertyCell]) => this.mark(propertyCell, "path", row, row.value);
    references.decorateRow = (row, [, propertyCell]) => this.mark(propertyCell, "inversePath", row, row.subject);
    this.results.run(buildResourceQuery(iri), { isLive: true });
  }

  render() {
    const rows = this.results.rows();
    this.current = [...Map.groupBy(rows, ({ result }) => result.value).values()]
      .flatMap(keepPreferredLanguage)
      .map(row => ({ ...row, graph: findReportSource(row.report.value) }))
      .sort((a, b) => compareSeverities(a, b) || a.message.value.localeCompare(b.message.value));
    // SHACL reports a failure once for each way that leads to it. The list has it once.
    const distinct = [...new Map(this.current.map(result => [keyOf(result), result]))];
    const previous = this.itemsByKey;
    this.itemsByKey = new Map(
      distinct
        .slice(0, MAX_LISTED_RESULTS)
        .map(([key, result]) => [key, previous.get(key) ?? renderResultItem(result)]),
    );
    arrangeChildren(this.list, [...this.itemsByKey.values()]);
    const isCut = distinct.length > MAX_LISTED_RESULTS || rows.length >= MAX_RESULTS;
    setText(
      this.note,
      this.results.error || (isCut ? `Only the first ${this.itemsByKey.size} results are shown.` : ""),
    );
    this.list.hidden = distinct.length === 0;
    this.element.hidden = this.list.hidden && !this.results.error;
    for (const { display } of this.tables) display.table.grid.refresh();
  }

  /** Put the worst severity of a triple's results into a cell. A result without a value concerns all values. */
  mark(cell, pathName, { property, graph }, value) {
    const results = this.current.filter(
      result =>
        result[pathName]?.value === property.value &&
        result.graph === (graph?.value ?? null) &&
        (!result.value || rowKey(result, ["value"]) === rowKey({ value }, ["value"])),
    );
    const oldBadge = cell.querySelector(".severity");
    if (results.length === 0) return oldBadge?.remove();
    const badge = severityBadge(results[0].severity);
    badge.title = [...new Set(results.map(({ message }) => messageText(message)))].join("\n");
    if (badge.isEqualNode(oldBadge)) return;
    oldBadge?.remove();
    cell.append(badge);
  }

  destroy() {
    this.results.stop();
  }
}

/** Return a string that is equal for results that look the same. Each result has its own blank nodes for a path. */
const keyOf = result => rowKey(result, result.path?.type === "uri" ? [...SHOWN_TERMS, "path"] : SHOWN_TERMS);
