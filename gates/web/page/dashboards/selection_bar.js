// The controls above the tiles: a choice for each of the dashboard's variables, and the time range.
//
// They make the dashboard's selection (see bindings.js). A link has the viewer's choices, as in
// range=PT1H&var.floor=<urn:floor1>. A variable's query can use the variables before it.

import { RANGE_FORMS, listRanges, measureRange } from "../history/time_ranges.js";
import { cachedLabel, requestLabel } from "../rdf/labels.js";
import { termText } from "../rdf/term_view.js";
import { serializeTerm } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { throttle } from "../ui/batching.js";
import { dropdown, field } from "../ui/controls.js";
import { button, el, setText } from "../ui/dom.js";
import { compareNames, formatNumber, limitText } from "../ui/format.js";
import { bindQuery, isNameable, parseTerm, usesRange } from "./bindings.js";
import { choosePeriod } from "./period_dialog.js";
import { Retrier } from "./retrier.js";

const VARIABLE_PREFIX = "var.";
const MAX_CHOICES = 1000;

let shownBar = null; // the page shows one dashboard at a time

/** Return the selection of the dashboard that is open, for the dialogs that edit it. */
export const getShownSelection = () => shownBar?.selection ?? { range: null, terms: new Map() };

/** Return the definition of each variable of the open dashboard, with the `text` that its dropdown shows. */
export const describeShownChoices = () =>
  shownBar.choices.map(({ variable, select }) => ({ ...variable, text: select.selectedOptions[0]?.textContent }));

/** Return whether the broker supplied all of the open dashboard: its link has added neither a tile nor a choice. */
export const isShownFromBroker = () => shownBar.isStored && shownBar.choices.every(choice => choice.isOffered);

/** Controls that make a dashboard's selection. */
export class SelectionBar {
  /**
   * @param parameters The URLSearchParams of the link. If one of its choices is invalid, the constructor throws.
   * @param onChange Called when the selection may have changed.
   * @param isStored Whether the dashboard is stored in the broker.
   */
  constructor(parameters, onChange, isStored) {
    this.isStored = isStored;
    this.onChange = onChange;
    this.chosenRange = parameters.get("range");
    if (this.chosenRange !== null && measureRange(this.chosenRange) === null)
      throw new Error(`"range" in the link must be ${RANGE_FORMS}`);
    this.chosenTerms = new Map();
    for (const [name, text] of [...parameters].filter(([key]) => key.startsWith(VARIABLE_PREFIX))) {
      const term = parseTerm(text);
      if (term === null) throw new Error(`"${name}" in the link must be an IRI in angle brackets, or a quoted literal`);
      this.chosenTerms.set(name.slice(VARIABLE_PREFIX.length), term);
    }
    this.defaultRange = null;
    this.choices = [];
    this.rangeSelect = el("select", { on: { change: () => this.chooseRange(this.rangeSelect.value || null) } });
    const openDialog = () => choosePeriod(this.selection.range, range => this.chooseRange(range));
    this.rangeField = el(
      "div",
      { class: "time-range" },
      field("Time range", this.rangeSelect),
      button("Period…", openDialog, { title: "Choose a fixed period" }),
    );
    this.element = el("div", { class: "selection-bar", role: "group", "aria-label": "Selection" }, this.rangeField);
    this.element.hidden = true;
  }

  /** The viewer's choices, as the parameters of a link. */
  get parameters() {
    const terms = [...this.chosenTerms].map(([name, term]) => [VARIABLE_PREFIX + name, serializeTerm(term)]);
    return { ...(this.chosenRange && { range: this.chosenRange }), ...Object.fromEntries(terms) };
  }

  /** The present selection. A variable whose choices are missing has the term undefined. */
  get selection() {
    return this.selectUpTo(this.choices.length);
  }

  selectUpTo(count) {
    const terms = this.choices
      .slice(0, count)
      .map(({ variable: { name }, defaultTerm }) => [name, this.chosenTerms.get(name) ?? defaultTerm]);
    return { range: this.chosenRange ?? this.defaultRange, terms: new Map(terms) };
  }

  /** Show the controls for a dashboard. Those that stay the same are not disturbed. */
  show({ range = null, variables = [], tiles }) {
    shownBar = this;
    this.defaultRange = range;
    this.showRanges();
    this.rangeField.hidden = !tiles.some(usesRange);
    this.element.hidden = this.rangeField.hidden && variables.length === 0;
    if (JSON.stringify(variables) !== JSON.stringify(this.choices.map(({ variable }) => variable))) {
      this.stop();
      this.choices = variables.map(variable => new VariableChoice(variable, this));
      this.element.prepend(...this.choices.map(({ element }) => element));
    }
    this.update();
  }

  showRanges() {
    const { chosenRange, defaultRange } = this;
    const options = [...(defaultRange ? [] : [["", "As in each tile"]]), ...listRanges(defaultRange, chosenRange)];
    setOptions(this.rangeSelect, options, chosenRange ?? defaultRange);
  }

  chooseRange(range) {
    this.chosenRange = range;
    this.showRanges();
    this.update();
  }

  /** Set a variable to a term, or with null to its default. Later variables that depend on it return to theirs. */
  choose(name, term) {
    const previousQueries = this.choices.map(({ sparql }) => sparql);
    if (term) this.chosenTerms.set(name, term);
    else this.chosenTerms.delete(name);
    this.choices.forEach((choice, index) => {
      choice.bind(this.selectUpTo(index));
      if (choice.sparql !== previousQueries[index]) this.chosenTerms.delete(choice.variable.name);
    });
    this.update();
  }

  update() {
    this.choices.forEach((choice, index) => {
      choice.bind(this.selectUpTo(index));
      choice.render();
    });
    this.onChange();
  }

  /** Run the variables' queries again if they have ended, as after a login. */
  restart() {
    for (const choice of this.choices) if (!choice.results.isLive) choice.sparql = null;
    this.update();
  }

  stop() {
    for (const { results, retrier, element } of this.choices) {
      retrier.cancel();
      results.stop();
      element.remove();
    }
    this.choices = [];
  }
}

/** Dropdown with the terms in the first column of a variable's live query. A second column has their names. */
class VariableChoice {
  constructor(variable, bar) {
    Object.assign(this, { variable, bar, sparql: null, rows: null, bindingError: "" });
    this.results = new QueryResults();
    this.retrier = new Retrier(() => bar.restart()).observe(this.results);
    const change = () => bar.choose(variable.name, parseTerm(this.select.value));
    this.select = el("select", { on: { change } });
    this.problem = el("output", { class: "error" });
    this.element = field(limitText(variable.title), this.select);
    this.element.append(this.problem);
    this.scheduleRender = throttle(() => this.render(), 100);
    this.results.addEventListener("state", () => this.render());
    this.results.addEventListener("rows", () => {
      if (this.results.sparql !== this.sparql || !bar.choices.includes(this)) return;
      const [termColumn, nameColumn] = this.results.variables;
      this.rows = this.results
        .rows()
        .map(row => ({ term: row[termColumn], name: row[nameColumn] }))
        .filter(({ term }) => term?.type !== "triple" && isNameable(term));
      bar.update();
    });
  }

  /** The term that applies until the viewer chooses: null for "All", or else the first choice. */
  get defaultTerm() {
    return this.variable.all ? null : this.rows?.[0]?.term;
  }

  /** Whether the chosen term is one of the query's. A link can name any other. */
  get isOffered() {
    const chosenTerm = this.bar.chosenTerms.get(this.variable.name);
    return !chosenTerm || (this.rows ?? []).some(({ term }) => serializeTerm(term) === serializeTerm(chosenTerm));
  }

  bind(selection) {
    try {
      const sparql = bindQuery(this.variable.sparql, selection);
      this.bindingError = "";
      if (sparql === this.sparql) return;
      Object.assign(this, { sparql, rows: null });
      if (sparql === null) this.results.stop();
      else this.results.run(sparql, { isLive: true });
    } catch (error) {
      this.bindingError = error.message;
    }
  }

  render() {
    const { variable, rows } = this;
    const selectedTerm = this.bar.chosenTerms.get(variable.name) ?? this.defaultTerm;
    const selectedText = selectedTerm ? serializeTerm(selectedTerm) : "";
    const describe = ({ term, name }) => {
      if (!name && term.type === "uri" && cachedLabel(term.value) === null)
        requestLabel(term.value, this.scheduleRender);
      return [serializeTerm(term), limitText(termText(name ?? term))];
    };
    const names = new Map((rows ?? []).slice(0, MAX_CHOICES).map(describe));
    if (selectedTerm && !names.has(selectedText)) names.set(...describe({ term: selectedTerm }));
    const options = this.results.isOrdered ? [...names] : [...names].sort(([, a], [, b]) => compareNames(a, b));
    const problem = this.bindingError || this.results.error;
    if (variable.all) options.unshift(["", "All"]);
    else if (options.length === 0) options.push(["", rows || problem ? "No choices" : "Loading…"]);
    setOptions(this.select, options, selectedText);
    const isCut = rows?.length > MAX_CHOICES;
    setText(this.problem, problem || (isCut ? `Only the first ${formatNumber(MAX_CHOICES)} are listed.` : ""));
  }
}

/** Replace the options of a <select> only if they differ, because that would close its list. */
function setOptions(select, options, selectedValue) {
  const shownOptions = [...select.options].map(({ value, textContent }) => [value, textContent]);
  if (JSON.stringify(shownOptions) !== JSON.stringify(options)) select.replaceChildren(...dropdown(options).children);
  if (select.value !== (selectedValue ?? "")) select.value = selectedValue ?? "";
}
