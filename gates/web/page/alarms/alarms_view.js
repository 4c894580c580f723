// The Alarms view: the open alarms and the latest cleared ones, kept up to date.

import { hasToken, isAnonymous } from "../api/session.js";
import { createProblemNotice, createStateBadge } from "../results/results_status.js";
import { RowSearch } from "../results/row_search.js";
import { emptyState } from "../ui/controls.js";
import { button, el, setText, viewHeader } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { recordRoute } from "../ui/router.js";
import { acknowledgeEntries, chooseEntries, decideEffect } from "./acknowledge.js";
import { ALARMS_QUERY, MAX_CLEARED_ALARMS, isOpen } from "./alarm_query.js";
import { AlarmTable } from "./alarm_table.js";
import { RecoveringResults } from "../results/recovering_results.js";
import { RuleList } from "./rule_list.js";
import { createTabBadge } from "./tab_badge.js";

const SEARCHED_VARIABLES = ["about", "state", "rule", "seenBy"];

/** View for Tabs, which subscribes to the list of alarms only while it is visible. */
export class AlarmsView {
  id = "alarms";
  title = "Alarms";
  icon = "Bell";

  constructor() {
    this.badge = createTabBadge();
    this.results = new RecoveringResults();
    this.rules = new RuleList();
    this.search = new RowSearch(() => this.render());
    this.search.input.addEventListener("input", () => recordRoute(this.id, this.getRoute(), true));
    this.entriesToAcknowledge = [];
    this.acknowledgeButton = button("", () => acknowledgeEntries(this.entriesToAcknowledge, this.results));
    this.missingNote = el("small", {}, "Acknowledging a missing sensor's alarm ends it.");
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
      viewHeader(
        el("h2", {}, "Alarms"),
        this.openCount,
        createStateBadge(this.results),
        el("div", { class: "tools alarm-tools" }, this.search.element, this.acknowledgeButton),
      ),
      createProblemNotice(this.results),
      this.rules.element,
      this.missingNote,
      this.list,
      this.limitNote,
      this.noAlarms,
    );
    for (const type of ["rows", "highlights", "state"]) this.results.addEventListener(type, () => this.render());
  }

  getRoute() {
    const { value } = this.search.input;
    return { parameters: value ? { search: value } : {} };
  }

  onNavigate(parameters) {
    this.search.setText(parameters.get("search") ?? "");
  }

  onShow() {
    this.results.follow(ALARMS_QUERY);
    if (!isAnonymous()) this.rules.poller.start();
  }

  onHide() {
    this.results.unfollow();
    this.rules.poller.stop();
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
    const entries = this.search.filter(bag.entries, SEARCHED_VARIABLES);
    this.list.hidden = entries.length === 0;
    this.missingNote.hidden = !entries.some(({ row }) => decideEffect(row) === "end");
    this.entriesToAcknowledge = chooseEntries(entries);
    setText(this.acknowledgeButton, `Acknowledge ${formatNumber(this.entriesToAcknowledge.length)} listed`);
    this.acknowledgeButton.hidden = state !== "live" || this.entriesToAcknowledge.length < 2;
    this.table.show(entries);
  }
}
