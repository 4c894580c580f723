// The Alarms view: the open alarms and the latest cleared ones, kept up to date.

import { hasToken, isAnonymous, session } from "../api/session.js";
import { Retrier } from "../dashboards/retrier.js";
import { QueryResults } from "../results/query_results.js";
import { createProblemNotice, createStateBadge } from "../results/results_status.js";
import { emptyState } from "../ui/controls.js";
import { el, setText } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { ALARMS_QUERY, MAX_CLEARED_ALARMS, isOpen } from "./alarm_query.js";
import { AlarmTable } from "./alarm_table.js";

/** View for Tabs, which subscribes only while it is visible. */
export class AlarmsView {
  id = "alarms";
  title = "Alarms";
  icon = "Bell";

  constructor() {
    this.isVisible = false;
    this.results = new QueryResults();
    this.retrier = new Retrier(() => this.subscribe()).observe(this.results);
    this.table = new AlarmTable(this.results, () => this.render());
    this.list = el("div", { class: "tile results-display" }, this.table.element);
    this.openCount = el("output", { id: "open-alarms" });
    this.limitNote = el(
      "small",
      { id: "alarm-limit" },
      `All open alarms are shown, and the last ${MAX_CLEARED_ALARMS} that have cleared.`,
    );
    this.noAlarms = emptyState(
      "Bell",
      hasToken() || isAnonymous() ? "No alarms that you may read" : "No alarms",
      "An alarm appears here as soon as a rule raises it.",
    );
    this.element = el(
      "div",
      { class: "view alarms-view" },
      el("div", { class: "view-header" }, el("h2", {}, "Alarms"), this.openCount, createStateBadge(this.results)),
      createProblemNotice(this.results),
      this.list,
      this.limitNote,
      this.noAlarms,
    );
    for (const type of ["rows", "highlights", "state"]) this.results.addEventListener(type, () => this.render());
    session.addEventListener("change", () => this.isVisible && this.subscribe()); // the rights may have changed
  }

  onShow() {
    this.isVisible = true;
    this.subscribe();
  }

  onHide() {
    this.isVisible = false;
    this.retrier.cancel();
    this.results.stop();
  }

  subscribe() {
    this.results.run(ALARMS_QUERY, { isLive: true });
  }

  render() {
    const { bag, state } = this.results;
    const openCount = this.results.rows().filter(isOpen).length;
    setText(this.openCount, `${formatNumber(openCount)} open`);
    this.openCount.className = openCount > 0 ? "badge error" : "badge";
    // Rows that are not live must not look like an all-clear.
    this.openCount.hidden = state !== "live";
    this.noAlarms.hidden = state !== "live" || bag.entries.length > 0;
    this.limitNote.hidden = bag.size - openCount < MAX_CLEARED_ALARMS;
    this.list.hidden = bag.entries.length === 0;
    this.table.show(bag.entries);
  }
}
