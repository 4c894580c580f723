// The page of one history: the fields of the tile dialog, above the tile that they define, which the user can pin.
//
// The address has all choices: #data?history=NAME&range=P7D&aggregate=sum&group=Room&key.sensor=<IRI>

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
import { recordRoute, routeHref } from "../ui/router.js";
import { describeHistory } from "./history_list.js";
import { findKeyGroupings } from "./key_groupings.js";

const NO_DASHBOARD_SELECTION = { range: null, terms: new Map() };
const USUAL_RANGE = "P7D";
const KEY_PARAMETER_PREFIX = "key.";
// The dropdowns of AggregateFields, which are named like their parameters in the address
const AGGREGATE_CHOICES = ["aggregate", "every", "combine", "restarts", "closed", "drawing"];

/** Return the { name, keys } that an address selects, or undefined if it leaves the keys to the page. */
function readKeySelection(parameters) {
  const names = [...new Set(parameters.keys())].filter(name => name.startsWith(KEY_PARAMETER_PREFIX));
  const entries = names.map(name => [name.slice(KEY_PARAMETER_PREFIX.length), parameters.getAll(name).filter(Boolean)]);
  return names.length > 0 ? { name: parameters.get("history"), keys: Object.fromEntries(entries) } : undefined;
}

/** Live page of one history. Its requests end with `destroy()`. */
export class HistoryView {
  constructor(parameters) {
    const name = parameters.get("history");
    this.parameters = parameters; // of the address
    this.name = name;
    this.controller = new AbortController();
    this.groupings = [];
    this.hasChosenCombination = false;
    this.addressProblem = "";
    this.heading = el("h2", { tabindex: -1 }, limitText(`History: ${name}`));
    this.summary = el("span", { class: "muted spacer" });
    this.problem = el("p", { class: "notice error", role: "alert", hidden: true });
    this.pinButton = labeledButton("Pin", "Pin", () => pinToDashboard(this.tile.definition), {
      class: "primary",
      disabled: true,
    });
    this.historyFields = new HistoryFields(readKeySelection(parameters), NO_DASHBOARD_SELECTION);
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
    this.keyVariables = history.key;
    this.restoreChoices(history);
    const group = this.parameters.get("group");
    if (!group) this.showTile();
    this.groupings = await findKeyGroupings(history, signal);
    signal.throwIfAborted();
    this.groupSelect.append(...this.groupings.map(({ title }, index) => el("option", { value: index }, title)));
    if (!group) return;
    const index = this.groupings.findIndex(({ title }) => title === group);
    if (index < 0) throw new Error(`The keys can no longer be grouped by “${group}”. Choose another property.`);
    this.groupSelect.value = index;
    this.showTile();
  }

  /** Set the fields as the address has them. */
  restoreChoices(history) {
    const { parameters, aggregateFields } = this;
    const start = Date.now() - measureRange(USUAL_RANGE);
    const isRecent = Date.parse(history.first) < start && start < Date.parse(history.last);
    const range = parameters.get("range") ?? (isRecent ? USUAL_RANGE : ALL_TIME);
    const refuse = name => {
      this.addressProblem = `The link's ${name} “${parameters.get(name)}” is unknown, and was ignored.`;
    };
    if (measureRange(range) === null) refuse("range");
    else this.historyFields.setRange(range);
    for (const name of AGGREGATE_CHOICES.filter(candidate => parameters.has(candidate))) {
      const select = aggregateFields[name];
      if ([...select.options].some(({ value }) => value === parameters.get(name))) select.value = parameters.get(name);
      else refuse(name);
    }
    aggregateFields.showOptionalFields();
    const suggestion = parameters.has("group") ? suggestCombination(aggregateFields.aggregate.value) : "";
    this.hasChosenCombination = aggregateFields.combine.value !== suggestion;
  }

  /** Write the choices to the address, in place of the current entry of the browser's history. */
  recordChoices() {
    const parameters = new URLSearchParams({ history: this.name, range: this.historyFields.range.value });
    for (const name of AGGREGATE_CHOICES) {
      const { value, selectedIndex } = this.aggregateFields[name];
      if (selectedIndex > 0) parameters.set(name, value);
    }
    const grouping = this.groupings[this.groupSelect.value];
    if (grouping) parameters.set("group", grouping.title);
    // An empty value stands for all terms. Without any, the page would choose the most common quantity.
    const keys = this.historyFields.readKeys();
    for (const variable of this.keyVariables)
      for (const term of keys[variable]?.length ? keys[variable] : [""])
        parameters.append(KEY_PARAMETER_PREFIX + variable, term);
    this.parameters = parameters;
    this.addressProblem = "";
    recordRoute("data", { parameters }, true);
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
    this.recordChoices();
    this.showTile();
  }

  showRange(range) {
    this.historyFields.setRange(range);
    this.recordChoices();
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

  showProblem(problem) {
    const message = problem || this.addressProblem;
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
