// The fields of the tile dialog that choose what a tile draws from a history: its time range and its keys.

import { fetchHistoryRows } from "../api/histories.js";
import { shortenText } from "../charts/text.js";
import { isLimitVariable } from "../charts/value_format.js";
import { findQuantityIndex, isDiagnostic } from "../devices/reading_vocabulary.js";
import { isAggregating } from "../history/aggregates.js";
import { MAX_KEYS, checkKeyVariables, omitLimitColumns } from "../history/key_selection.js";
import { ALL_TIME, listRanges } from "../history/time_ranges.js";
import { requestLabel } from "../rdf/labels.js";
import { termText } from "../rdf/term_view.js";
import { serializeTerm } from "../rdf/terms.js";
import { findVariables } from "../rdf/tokenizer.js";
import { dropdown, field } from "../ui/controls.js";
import { el, setText, statusLine } from "../ui/dom.js";
import { compareNames, formatNumber } from "../ui/format.js";
import { isNameable } from "./bindings.js";

const MAX_LISTED_KEYS = 2000;
const MAX_KEYS_WITHOUT_SEARCH = 10;
const MAX_NAME_CHARACTERS = 60;

/** Fields for the member `history` of a tile. `quantityField`, `rangeField` and `keysElement` are placed separately. */
export class HistoryFields {
  /**
   * @param selection The tile's present { name, keys, range, keyQuery }, if it draws from a history.
   * @param dashboardSelection As in bindings.js.
   */
  constructor(selection, dashboardSelection) {
    this.dashboardSelection = dashboardSelection;
    this.initialSelection = selection;
    const range = selection?.range ?? ALL_TIME;
    this.range = dropdown(listRanges(range), range);
    this.rangeField = field(dashboardSelection.range ? "Own time range" : "Time range", this.range);
    this.rangeNote = el("p", { class: "muted", hidden: !dashboardSelection.range }, describeRange(dashboardSelection));
    const chooseQuantity = () => {
      this.quantityChoice.selectOnly(this.quantity.value);
      this.showQuantity();
    };
    this.quantity = el("select", { on: { change: chooseQuantity } });
    this.quantityField = field("Quantity", this.quantity);
    this.quantityField.hidden = true;
    this.keysElement = el("div", { on: { change: () => this.showQuantity() } });
    this.keyChoices = null; // until the keys have arrived
    this.setKeyQuery(selection?.keyQuery ?? "");
  }

  /** Select a range, which need not be among the usual ones. */
  setRange(range) {
    this.range.replaceChildren(...dropdown(listRanges(range), range).children);
    this.range.value = range;
  }

  /** Show which keys the tile's key query selects in place of the checkboxes. */
  setKeyQuery(sparql) {
    this.keyQuery = sparql;
    const columns = listColumns(sparql);
    for (const choice of this.keyChoices ?? []) choice.setQueried(columns.includes(choice.variable));
    this.showQuantity();
  }

  /** The name of the one quantity that is selected, or "". */
  get quantityName() {
    return !this.quantityField.hidden && this.quantity.value ? this.quantity.selectedOptions[0].text : "";
  }

  /** Offer the quantities of a history, given that of each key. A new tile starts with the most common one. */
  offerQuantities(choice, terms) {
    const groups = [...Map.groupBy(terms.filter(isNameable), serializeTerm)];
    if (groups.length < 2) return;
    const rank = ([, [term, ...others]]) => (isDiagnostic(term.value) ? -1 : others.length);
    const [[commonText]] = groups.toSorted((a, b) => rank(b) - rank(a));
    const options = groups
      .sort(([a], [b]) => compareNames(a, b))
      .map(([text, [term]]) => nameKey(el("option", { value: text }), text, term));
    this.quantity.replaceChildren(...options, el("option", { value: "" }));
    this.quantityChoice = choice;
    if (this.name !== this.initialSelection?.name && !choice.followsDashboard) choice.selectOnly(commonText);
  }

  /** Make the choice of the quantity agree with the checkboxes. */
  showQuantity() {
    const choice = this.quantityChoice;
    this.quantityField.hidden = !choice || choice.isQueried;
    if (!choice) return;
    const terms = choice.readTerms();
    const defaultText = choice.followsDashboard ? "As on the dashboard" : "All";
    setText(this.quantity.lastChild, terms.length > 1 ? "Several" : defaultText);
    this.quantity.value = terms.length === 1 ? terms[0] : "";
  }

  /** Offer the keys of a history, given its description. A description with only `name` has no keys to offer. */
  async showHistory({ name, key: variables, key_columns: columns }) {
    this.cancelLoading();
    const { signal } = (this.controller = new AbortController());
    const status = statusLine();
    this.name = name;
    this.keyVariables = variables;
    this.keyChoices = this.quantityChoice = null;
    this.showQuantity();
    this.keysElement.replaceChildren(this.rangeNote, status.element);
    if (!variables) return;
    status.show("Loading the keys…");
    try {
      const { rows, hasMore } = await fetchHistoryRows(name, { last: 1, limit: MAX_LISTED_KEYS }, signal);
      signal.throwIfAborted();
      const selectedKeys = new Map(Object.entries(this.readKeys()));
      this.keyChoices = variables.map(
        (variable, index) =>
          new KeyChoice(
            variable,
            rows.map(row => row[columns[index]]),
            selectedKeys.get(variable) ?? [],
            this.dashboardSelection.terms.has(variable),
          ),
      );
      const index = findQuantityIndex({ key: variables });
      if (index >= 0)
        this.offerQuantities(
          this.keyChoices[index],
          rows.map(row => row[columns[index]]),
        );
      this.setKeyQuery(this.keyQuery);
      this.rangeNote.after(...this.keyChoices.map(({ element }) => element));
      status.show(
        hasMore
          ? `These are the first ${formatNumber(MAX_LISTED_KEYS)} keys. For another, click Pin on its page in Data.`
          : "",
      );
    } catch (error) {
      if (!signal.aborted) status.show(`Cannot list the keys: ${error.message}`, true);
    }
  }

  cancelLoading() {
    this.controller?.abort();
  }

  /** Return the tile's { name, keys, range }. Throw if too many keys are selected, unless they `areCombined`. */
  readSelection(areCombined) {
    const keys = this.readKeys();
    if (!areCombined && Object.values(keys).some(terms => terms.length > MAX_KEYS))
      throw new Error(`A tile draws at most ${MAX_KEYS} keys.`);
    return { name: this.name, keys, range: this.range.value };
  }

  /** Throw if a tile, as `AggregateFields.read` describes it, cannot use the key query that has these columns. */
  async checkKeyQuery(sparql, columns, tile) {
    if (isAggregating(tile)) {
      const keys = omitLimitColumns(sparql, columns);
      await fetchHistoryRows(this.name, { keys, last: 1, limit: 1 }, this.controller.signal);
    } else if (this.keyVariables) {
      const keyColumns = columns.filter(name => !isLimitVariable(name));
      checkKeyVariables({ name: this.name, key: this.keyVariables }, keyColumns);
    }
  }

  readKeys() {
    if (!this.keyChoices) return this.name === this.initialSelection?.name ? this.initialSelection.keys : {};
    return Object.fromEntries(
      this.keyChoices.map(choice => [choice.variable, choice.readTerms()]).filter(([, terms]) => terms.length > 0),
    );
  }
}

function describeRange({ range }) {
  const text = new Map(listRanges(range)).get(range);
  return `The tile follows the dashboard's time range (now: ${text}). Its own applies while the dashboard has none.`;
}

/** Return the variables that a SELECT names before its pattern, or for SELECT * all of them. */
function listColumns(sparql) {
  const names = findVariables(sparql.split("{")[0]);
  return names.length > 0 ? names : findVariables(sparql);
}

/** List of checkboxes for the terms of one key column. */
class KeyChoice {
  /** @param selectedTerms Terms in N-Triples. They are listed first, also if the history does not have them. */
  constructor(variable, terms, selectedTerms, followsDashboard) {
    Object.assign(this, { variable, followsDashboard, isQueried: false });
    const nameableTerms = terms.filter(({ type }) => type !== "bnode");
    const termsByText = new Map(nameableTerms.map(term => [serializeTerm(term), term]));
    const otherTexts = [...termsByText.keys()].sort(compareNames);
    this.list = el(
      "div",
      { class: "key-list", on: { change: () => this.showCount() } },
      ...[...new Set([...selectedTerms, ...otherTexts])].map(text =>
        renderKey(text, termsByText.get(text), selectedTerms.includes(text)),
      ),
    );
    const search = el("input", {
      type: "search",
      placeholder: "Search",
      "aria-label": `Search ${variable}`,
      hidden: this.list.children.length <= MAX_KEYS_WITHOUT_SEARCH,
      on: {
        input: () => this.filter(search.value.toLowerCase()),
        keydown: event => event.key === "Enter" && event.preventDefault(),
      },
    });
    this.count = el("span", { class: "muted" });
    this.controls = el("div", {}, search, this.list);
    this.element = el(
      "fieldset",
      { class: "key-choice" },
      el("legend", {}, `?${variable} `, this.count),
      this.controls,
    );
    this.showCount();
  }

  readTerms() {
    return [...this.list.querySelectorAll(":checked")].map(({ value }) => value);
  }

  /** Select one term in N-Triples, or with "" none. */
  selectOnly(text) {
    for (const checkbox of this.list.querySelectorAll("input")) checkbox.checked = checkbox.value === text;
    this.showCount();
  }

  setQueried(isQueried) {
    this.isQueried = this.controls.hidden = isQueried;
    this.showCount();
  }

  showCount() {
    const { length } = this.readTerms();
    const defaultKeys = this.followsDashboard ? "as chosen on the dashboard" : "all";
    const checkedKeys = length ? `${formatNumber(length)} selected` : `${defaultKeys}, unless you select some`;
    setText(this.count, `· ${this.isQueried ? "selected by the query" : checkedKeys}`);
  }

  filter(text) {
    for (const label of this.list.children)
      label.hidden = !`${label.textContent} ${label.title}`.toLowerCase().includes(text);
  }
}

function renderKey(text, term, isSelected) {
  const checkbox = el("input", { type: "checkbox", value: text, checked: isSelected });
  return el("label", { title: text }, checkbox, nameKey(el("span"), text, term));
}

/** Give an element the name of a term, or else the term's `text` in N-Triples. Return the element. */
function nameKey(element, text, term) {
  const setName = fullName => setText(element, shortenText(fullName, MAX_NAME_CHARACTERS));
  setName(term ? termText(term) : text);
  if (term?.type === "uri") requestLabel(term.value, setName);
  return element;
}
