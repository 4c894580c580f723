// The Validation view: the results of the validation reports, grouped by severity and message, and kept up to date.

import { session } from "../api/session.js";
import { patchChildren } from "../charts/patch.js";
import { findReportSource, isReport } from "../rdf/derived_graphs.js";
import { rowKey } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { createStateBadge } from "../results/results_status.js";
import { throttle } from "../ui/batching.js";
import { createGraphField, emptyState } from "../ui/controls.js";
import { arrangeChildren, button, el, setText, viewHeader } from "../ui/dom.js";
import { navigate } from "../ui/router.js";
import { MessageGroup } from "./message_group.js";
import { buildGapsQuery, buildMessagesQuery, buildReportsQuery, buildTotalsQuery } from "./report_queries.js";
import { keepPreferredLanguage } from "./result_view.js";
import { compareSeverities, severityCountBadge } from "./severities.js";

const GROUPS_PER_PAGE = 100;
// By the property with which a report states the gap.
const GAP_DESCRIPTIONS = {
  checksNothing: "No shape has both a target and a constraint.",
  omittedChecks: "Some results do not fit into validation.max_results.",
  failure: "A SPARQL constraint could not be fully evaluated.",
  skippedParts: "Parts of the shapes are not supported, and are left out.",
};

/** View for Tabs, which subscribes only while it is visible. The route's parameter `report` selects one report. */
export class ValidationView {
  id = "validation";
  title = "Validation";
  icon = "CircleCheck";

  constructor() {
    this.report = null; // for all reports
    this.isVisible = false;
    this.groupsByKey = new Map();
    this.openKeys = new Set(); // so that the same groups are open on the way back from a resource
    this.graphSelect = el("select", {
      id: "validated-graph",
      on: { change: ({ target }) => navigate(this.id, target.value ? { report: target.value } : {}) },
    });
    this.graphField = createGraphField(this.graphSelect);
    this.state = el("span", { class: "tools spacer" });
    this.totalBadges = el("div", { class: "tools validation-totals", role: "status" });
    this.problem = el("p", { class: "notice error", role: "alert", hidden: true });
    this.gapNotice = el("p", { class: "notice warning", role: "status", hidden: true });
    this.list = el("div", { class: "card message-groups", hidden: true });
    this.moreButton = button("Show more messages", () => this.showMore(), { hidden: true });
    this.conforms = emptyState(
      "CircleCheck",
      "The data is valid",
      "A violation appears here as soon as an update causes it.",
    );
    this.noReport = emptyState("Inbox", "No report", "No validated graph exists here, or you may not read it.");
    this.element = el(
      "div",
      { class: "view validation-view" },
      viewHeader(el("h2", {}, "Validation"), this.state, this.graphField),
      this.problem,
      this.gapNotice,
      this.totalBadges,
      this.list,
      this.moreButton,
      this.conforms,
      this.noReport,
    );
    this.scheduleRender = throttle(() => this.isVisible && this.render(), 100);
    session.addEventListener("change", () => this.isVisible && this.subscribe()); // another client has other rights
  }

  getRoute() {
    return { parameters: this.report ? { report: this.report } : {} };
  }

  onNavigate(parameters) {
    const report = parameters.get("report") ?? "";
    this.report = isReport(report) ? report : null;
    this.isVisible = true;
    this.subscribe();
  }

  onHide() {
    this.isVisible = false;
    this.unsubscribe();
    this.graphField.hidden = true;
  }

  subscribe() {
    this.unsubscribe();
    this.maxGroups = GROUPS_PER_PAGE;
    this.models = [new QueryResults(), new QueryResults(), new QueryResults(), new QueryResults()];
    [this.reports, this.gaps, this.totals, this.messages] = this.models;
    this.state.replaceChildren(createStateBadge(this.messages));
    for (const results of this.models)
      for (const type of ["rows", "state"]) results.addEventListener(type, this.scheduleRender);
    this.reports.run(buildReportsQuery(this.report), { isLive: true });
    this.gaps.run(buildGapsQuery(this.report, Object.keys(GAP_DESCRIPTIONS)), { isLive: true });
    this.totals.run(buildTotalsQuery(this.report), { isLive: true });
    this.messages.run(buildMessagesQuery(this.report), { isLive: true });
    this.render();
  }

  unsubscribe() {
    for (const results of this.models ?? []) results.stop();
    this.showGroups([]);
  }

  showMore() {
    const firstNewIndex = this.maxGroups;
    this.maxGroups += GROUPS_PER_PAGE;
    this.render();
    this.list.children[firstNewIndex]?.querySelector("summary").focus();
  }

  render() {
    setText(this.problem, this.models.find(({ problem }) => problem)?.problem ?? "");
    this.problem.hidden = !this.problem.textContent;
    const reports = this.reports
      .rows()
      .map(({ report }) => report.value)
      .sort();
    if (this.reports.hasResults || this.reports.error) this.showGraphOptions(reports);
    this.showGaps();
    this.showTotals();
    const groups = groupByMessage(this.messages.rows());
    this.showGroups(groups.slice(0, this.maxGroups));
    this.moreButton.hidden = groups.length <= this.maxGroups;
    const isEmpty = groups.length === 0 && this.models.every(({ state }) => state === "live");
    const hasReport = this.report ? reports.includes(this.report) : reports.length > 0;
    this.conforms.hidden = !(isEmpty && hasReport && this.gapNotice.hidden);
    this.noReport.hidden = !(isEmpty && !hasReport);
  }

  showGraphOptions(reports) {
    const values = [...new Set(["", ...reports, this.report ?? ""])];
    this.graphField.hidden = !this.report && !reports.some(findReportSource);
    if (values.join("\n") !== [...this.graphSelect.options].map(({ value }) => value).join("\n")) {
      const describe = report => (report ? (findReportSource(report) ?? "Default graph") : "All graphs");
      this.graphSelect.replaceChildren(...values.map(value => el("option", { value }, describe(value))));
    }
    if (this.graphSelect.value !== (this.report ?? "")) this.graphSelect.value = this.report ?? "";
  }

  showGaps() {
    const descriptions = this.gaps.rows().map(({ gap }) => GAP_DESCRIPTIONS[gap.value]);
    setText(this.gapNotice, ["The report is incomplete.", ...descriptions.sort()].join(" "));
    this.gapNotice.hidden = descriptions.length === 0;
  }

  showTotals() {
    const badges = this.totals
      .rows()
      .filter(({ severity }) => severity)
      .sort(compareSeverities)
      .map(({ severity, count }) => severityCountBadge(severity, Number(count.value)));
    patchChildren(this.totalBadges, badges);
  }

  showGroups(groups) {
    const previous = this.groupsByKey;
    this.groupsByKey = new Map(groups.map(group => [group.key, previous.get(group.key) ?? this.createGroup(group)]));
    for (const { key, count } of groups) this.groupsByKey.get(key).setCount(count);
    for (const [key, group] of previous) if (!this.groupsByKey.has(key)) group.unsubscribe();
    arrangeChildren(
      this.list,
      [...this.groupsByKey.values()].map(({ element }) => element),
    );
    this.list.hidden = groups.length === 0;
  }

  createGroup({ key, severity, message }) {
    const group = new MessageGroup(this.report, { severity, message }, isOpen =>
      isOpen ? this.openKeys.add(key) : this.openKeys.delete(key),
    );
    group.element.open = this.openKeys.has(key);
    return group;
  }
}

/**
 * Add up the counts of the shapes as { key, severity, message, count }, without the translations of a message.
 *
 * The order does not depend on the counts, so that a group stays in place while the user reads it.
 */
function groupByMessage(allRows) {
  const rows = allRows.filter(({ message }) => message);
  const rowsByShape = Map.groupBy(rows, row => rowKey(row, ["shape"]));
  const preferredRows = new Set([...rowsByShape.values()].flatMap(keepPreferredLanguage));
  return [...Map.groupBy(rows, row => rowKey(row, ["severity", "message"]))]
    .filter(([, groupRows]) => groupRows.some(row => preferredRows.has(row)))
    .map(([key, groupRows]) => ({
      key,
      severity: groupRows[0].severity,
      message: groupRows[0].message,
      count: groupRows.reduce((sum, { count }) => sum + Number(count.value), 0),
    }))
    .sort((a, b) => compareSeverities(a, b) || a.message.value.localeCompare(b.message.value));
}
