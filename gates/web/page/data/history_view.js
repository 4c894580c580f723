// The page of one history: the fields of the tile dialog, above the tile that they define, which the user can pin.

import { fetchHistories } from "../api/histories.js";
import { AggregateFields } from "../dashboards/aggregate_fields.js";
import { defaultSize } from "../dashboards/dashboard_format.js";
import { HistoryFields } from "../dashboards/history_fields.js";
import { choosePeriod } from "../dashboards/period_dialog.js";
import { pinToDashboard } from "../dashboards/pin_dialog.js";
import { Tile } from "../dashboards/tile.js";
import { suggestCombination } from "../history/aggregates.js";
import { findHistory } from "../history/key_selection.js";
import { ALL_TIME, measureRange } from "../history/time_ranges.js";
import { dropdown, field } from "../ui/controls.js";
import { button, el, setText } from "../ui/dom.js";
import { limitText } from "../ui/format.js";
import { icon, labeledButton } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import { describeHistory } from "./history_list.js";
import { findKeyGroupings } from "./key_groupings.js";

const NO_DASHBOARD_SELECTION = { range: null, terms: new Map() };
const USUAL_RANGE = "P7D";

/** Live page of one history. Its requests end with `destroy()`. */
export class HistoryView {
  constructor(name) {
    this.name = name;
    this.controller = new AbortController();
    this.groupings = [];
    this.hasChosenCombination = false;
    this.heading = el("h2", { tabindex: -1 }, limitText(`History: ${name}`));
    this.summary = el("span", { class: "muted spacer" });
    this.problem = el("p", { class: "notice error", role: "alert", hidden: true });
    this.pinButton = labeledButton("Pin", "Pin", () => pinToDashboard(this.tile.definition), {
      class: "primary",
      disabled: true,
    });
    this.historyFields = new HistoryFields(undefined, NO_DASHBOARD_SELECTION);
    this.aggregateFields = new AggregateFields({ options: {} }, () => {
      this.hasChosenCombination = true;
    });
    this.groupSelect = dropdown([["", "No property"]], "");
    const back = el(
      "a",
      { class: "button quiet", href: routeHref("data"), "aria-label": "All data", title: "All data" },
      icon("ArrowLeft"),
    );
    this.element = el(
      "div",
      { class: "view history-view" },
      el("div", { class: "view-header" }, back, this.heading, this.summary, this.pinButton),
      this.problem,
    );
    const { signal } = this.controller;
    this.load(signal).catch(error => signal.aborted || this.showProblem(error.message));
  }

  async load(signal) {
    const history = findHistory(await fetchHistories(signal), this.name);
    signal.throwIfAborted();
    setText(this.summary, describeHistory(history));
    await this.historyFields.showHistory(history);
    signal.throwIfAborted();
    this.element.append(this.createForm());
    const start = Date.now() - measureRange(USUAL_RANGE);
    this.showRange(Date.parse(history.first) < start && start < Date.parse(history.last) ? USUAL_RANGE : ALL_TIME);
    this.groupings = await findKeyGroupings(history, signal);
    this.groupSelect.append(...this.groupings.map(({ title }, index) => el("option", { value: index }, title)));
  }

  createForm() {
    const { historyFields, aggregateFields } = this;
    const [aggregateField, intervalField, combineField, meterField, closedField] = aggregateFields.fields;
    const openDialog = () => choosePeriod(historyFields.range.value, range => this.showRange(range));
    return el(
      "div",
      { class: "card", on: { change: ({ target }) => this.handleChange(target) } },
      el(
        "div",
        { class: "history-choices" },
        historyFields.quantityField,
        el("div", { class: "range-choice" }, historyFields.rangeField, button("Period…", openDialog)),
        aggregateField,
        meterField,
        closedField,
        intervalField,
        field("Group by", this.groupSelect),
        combineField,
        aggregateFields.drawingField,
      ),
      el("details", {}, el("summary", {}, "Select keys"), historyFields.keysElement),
    );
  }

  /** Keep the grouping and the combination consistent, because a group needs a combination, and show the result. */
  handleChange(input) {
    const { groupSelect } = this;
    const { aggregate, combine } = this.aggregateFields;
    if (input === combine && !combine.value) {
      groupSelect.value = "";
      this.hasChosenCombination = false;
    }
    if (!this.hasChosenCombination) combine.value = groupSelect.value ? suggestCombination(aggregate.value) : "";
    this.showTile();
  }

  showRange(range) {
    this.historyFields.setRange(range);
    this.showTile();
  }

  showTile() {
    const grouping = this.groupings[this.groupSelect.value];
    this.historyFields.setKeyQuery(grouping?.keyQuery ?? "");
    let definition;
    try {
      definition = this.readDefinition(grouping);
    } catch (error) {
      return void this.showProblem(error.message);
    }
    this.showProblem("");
    this.tile?.destroy();
    const listActions = () => [this.tile.content.hasData && ["Download", "Save as CSV", () => this.tile.downloadCsv()]];
    this.tile = new Tile(definition, listActions, () => this.showProblem(this.tile.content.results.warning));
    this.element.append(this.tile.element);
    this.tile.content.select(NO_DASHBOARD_SELECTION);
    this.pinButton.disabled = false;
  }

  readDefinition(grouping) {
    const { history, view, options } = this.aggregateFields.read();
    const selection = this.historyFields.readSelection(Boolean(history.combine));
    const isOneSeries = history.combine && !grouping;
    const subject = this.historyFields.quantityName || this.name;
    return {
      title: grouping ? `${subject} by ${grouping.name.toLowerCase()}` : subject,
      history: { ...selection, keyQuery: grouping?.keyQuery ?? null, ...history },
      view,
      options,
      ...defaultSize(isOneSeries ? view : "chart"),
    };
  }

  showProblem(message) {
    this.problem.hidden = !message;
    setText(this.problem, limitText(message));
  }

  destroy() {
    this.controller.abort();
    this.historyFields.cancelLoading();
    this.tile?.destroy();
    this.element.remove();
  }
}
