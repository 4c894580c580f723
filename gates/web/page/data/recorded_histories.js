// The charts of the histories that the broker records with a resource as a key.

import { fetchHistories } from "../api/histories.js";
import { nameRows } from "../charts/row_names.js";
import { pinToDashboard } from "../dashboards/pin_dialog.js";
import { HistoryDisplay } from "../history/history_display.js";
import { HistoryResults } from "../history/history_results.js";
import { ALL_TIME, TIME_RANGES } from "../history/time_ranges.js";
import { plainValue, serializeTerm } from "../rdf/terms.js";
import { createProblemNotice } from "../results/results_status.js";
import { segmentedControl } from "../ui/controls.js";
import { el, setText } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { Poller } from "../ui/poller.js";

const DISCOVERY_INTERVAL_MS = 10_000;

/** Return the text for one of a card's choices in the address. */
const writeSeries = ({ row }) => Object.values(row).map(plainValue).join(" ");

/** Section with a card for each history of a resource. A card appears when the resource gets its first point. */
export class RecordedHistories {
  /**
   * @param address As for a ResourceHistory. Each history has the parameters series.NAME and range.NAME.
   * @param callbacks `getResourceName()` returns the resource's label. `onChange()` is called after each search, and
   *   when the user chooses a series.
   */
  constructor(iri, address, { getResourceName, onChange }) {
    Object.assign(this, { iri, address, getResourceName, onChange });
    this.cardsByName = new Map();
    this.hasSearched = false;
    this.preferredIris = [];
    this.element = el("div", { class: "data-stack recorded-histories", hidden: true });
    this.poller = new Poller(signal => this.discover(signal), DISCOVERY_INTERVAL_MS);
  }

  get seriesCount() {
    return [...this.cardsByName.values()].reduce((count, { choices }) => count + choices.length, 0);
  }

  /** Look for histories now, and from time to time. */
  search() {
    this.poller.start();
  }

  async discover(signal) {
    // If this request fails, so do the resource's other requests, which report the error.
    const histories = await fetchHistories(signal, `<${this.iri}>`).catch(() => []);
    if (signal.aborted) return;
    for (const history of histories) {
      if (!this.cardsByName.has(history.name)) this.addCard(history.name);
      this.cardsByName.get(history.name).offerKeys(history);
    }
    this.hasSearched = true;
    this.prefer(this.preferredIris);
  }

  /** Show a series whose key has one of some IRIs, in each card where the user has not chosen one. */
  prefer(iris) {
    this.preferredIris = iris;
    for (const card of this.cardsByName.values()) card.prefer(iris);
    this.onChange();
  }

  addCard(name) {
    const card = new HistoryCard(name, this.iri, this.address, this.getResourceName);
    card.keySelect.addEventListener("change", this.onChange);
    this.cardsByName.set(name, card);
    this.element.append(card.element);
    this.element.hidden = false;
  }

  destroy() {
    this.poller.stop();
    for (const card of this.cardsByName.values()) card.destroy();
  }
}

/** Card with the chart of one history, and the choice of its key and range. */
class HistoryCard {
  constructor(name, iri, address, getResourceName) {
    Object.assign(this, { iri, getResourceName });
    this.requestedSeries = address.get(`series.${name}`);
    const range = TIME_RANGES.find(({ id }) => id === address.get(`range.${name}`))?.id ?? ALL_TIME;
    const periodSwitch = segmentedControl("Period", TIME_RANGES, id => {
      address.set(`range.${name}`, id);
      this.results.select({ range: id });
    });
    periodSwitch.select(range);
    const title = `History: ${name}`;
    const summary = el("span", { class: "muted spacer history-summary" });
    this.choices = [];
    const change = () => {
      this.isChosenByUser = true;
      address.set(`series.${name}`, writeSeries(this.choices[this.keySelect.selectedIndex]));
      this.selectKey();
    };
    this.keySelect = el("select", { "aria-label": "Series", hidden: true, on: { change } });
    this.results = new HistoryResults({ name, keys: null, range });
    const onDraw = text => {
      setText(summary, text);
      this.nameChoices(); // a label may have arrived
    };
    this.display = new HistoryDisplay(this.results, title, { onDraw });
    this.element = el(
      "section",
      { class: "card resource-history", "aria-label": title },
      el(
        "div",
        { class: "tools" },
        el("h3", {}, title),
        this.keySelect,
        summary,
        periodSwitch.element,
        labeledButton("Pin", "Pin", () => this.pin(), { class: "quiet" }),
      ),
      createProblemNotice(this.results),
      this.display.element,
    );
    this.results.addEventListener("state", () => {
      this.element.dataset.state = this.results.state;
    });
  }

  /** Add the keys that have the resource in one of their columns to the choices. */
  offerKeys({ key: variables, matches }) {
    for (const { key: terms } of matches) {
      const columns = variables.map((variable, index) => [variable, terms[index]]);
      const nameableColumns = columns.filter(([, { type }]) => type !== "bnode");
      const keys = Object.fromEntries(nameableColumns.map(([variable, term]) => [variable, [serializeTerm(term)]]));
      const id = JSON.stringify(keys);
      if (this.choices.some(choice => choice.id === id)) continue;
      const otherColumns = columns.filter(([, { value }]) => value !== this.iri);
      this.choices.push({ id, keys, row: Object.fromEntries(otherColumns), option: el("option") });
      this.keySelect.append(this.choices.at(-1).option);
    }
    this.keySelect.hidden = variables.length === 1;
    this.nameChoices();
    const requested = !this.isChosenByUser && this.choices.find(choice => writeSeries(choice) === this.requestedSeries);
    if (requested) {
      requested.option.selected = true;
      this.isChosenByUser = true;
    }
    if (requested || !this.results.selection.keys) this.selectKey();
  }

  prefer(iris) {
    const choice = this.choices.find(({ row }) => Object.values(row).some(({ value }) => iris.includes(value)));
    if (!choice || choice.option.selected || this.isChosenByUser) return;
    choice.option.selected = true;
    this.selectKey();
  }

  nameChoices() {
    if (this.keySelect.hidden) return;
    const rows = this.choices.map(({ row }) => row);
    const keys = [...new Set(rows.flatMap(Object.keys))];
    const names = nameRows(rows, { keys }, this.display.textOf);
    this.choices.forEach(({ option }, index) => setText(option, names[index].name || this.getResourceName()));
  }

  selectKey() {
    this.results.select({ keys: this.choices[this.keySelect.selectedIndex].keys });
  }

  pin() {
    const { selection } = this.results;
    const title = `${this.getResourceName()}, ${this.keySelect.value || selection.name}`;
    pinToDashboard({ title, history: selection, view: "chart", options: {} });
  }

  destroy() {
    this.results.stop();
    this.display.destroy();
  }
}
