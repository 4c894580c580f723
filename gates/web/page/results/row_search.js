// Text search in result rows. It matches values, IRIs, prefixed names and the labels of resources.

import { el, setText } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { termText } from "../rdf/term_view.js";
import { findByLabel } from "../rdf/labels.js";
import { plainValue } from "../rdf/terms.js";

const MIN_ROWS_FOR_SEARCH = 10;
const LABEL_SEARCH_DELAY_MS = 300;

/** Search field that filters the entries of a RowBag. */
export class RowSearch {
  /** @param onChange Called when the set of matching rows may have changed. */
  constructor(onChange) {
    this.onChange = onChange;
    this.input = el("input", {
      type: "search",
      "aria-label": "Search rows",
      placeholder: "Search rows",
      on: { input: () => this.handleInput() },
    });
    this.matchCount = el("output");
    this.element = el("div", { class: "row-search", hidden: true }, this.matchCount, this.input);
    this.searchId = 0; // each entry caches whether it matches the search with this ID
    this.startSearch("");
  }

  /** Clear the search for the results of another query. `prefixes` maps namespaces to prefixes. */
  reset(prefixes) {
    this.prefixes = prefixes;
    this.input.value = "";
    this.element.hidden = true;
    this.startSearch("");
  }

  /** Search for a text, unless the field already has it. */
  setText(text) {
    if (text === this.input.value) return;
    this.input.value = text;
    this.handleInput();
  }

  startSearch(text) {
    clearTimeout(this.labelTimer);
    this.searchId += 1;
    this.irisWithMatchingLabel = new Set();
    const [namespace, prefix] =
      [...(this.prefixes ?? [])].find(([, name]) => text.startsWith(`${name.toLowerCase()}:`)) ?? [];
    const expanded = namespace === undefined ? [] : [namespace.toLowerCase() + text.slice(prefix.length + 1)];
    this.searchTexts = text ? [text, ...expanded] : [];
  }

  handleInput() {
    const text = this.input.value.trim().toLowerCase();
    this.startSearch(text);
    this.onChange();
    if (text) this.labelTimer = setTimeout(() => this.searchLabels(text), LABEL_SEARCH_DELAY_MS);
  }

  async searchLabels(text) {
    const { searchId } = this;
    const iris = await findByLabel(text);
    if (searchId !== this.searchId || iris.size === 0) return;
    this.searchId += 1;
    this.irisWithMatchingLabel = iris;
    this.onChange();
  }

  /** Return the entries that match the search, and show their number. */
  filter(entries, variables) {
    const isEmptySearch = this.searchTexts.length === 0;
    const matches = isEmptySearch ? entries : entries.filter(entry => this.matches(entry, variables));
    this.element.hidden = isEmptySearch && entries.length < MIN_ROWS_FOR_SEARCH;
    setText(this.matchCount, isEmptySearch ? "" : `${formatNumber(matches.length)} found`);
    return matches;
  }

  matches(entry, variables) {
    if (entry.searchedRow !== entry.row) {
      // Local times and rounded numbers are displayed differently from their values. Labels are searched in the broker.
      const texts = variables
        .map(name => entry.row[name])
        .flatMap(term => [plainValue(term), term?.datatype ? termText(term) : ""]);
      Object.assign(entry, { searchedRow: entry.row, searchableText: texts.join("\n").toLowerCase(), searchId: null });
    }
    if (entry.searchId === this.searchId) return entry.isMatch;
    entry.searchId = this.searchId;
    const iris = this.irisWithMatchingLabel;
    entry.isMatch =
      this.searchTexts.some(text => entry.searchableText.includes(text)) ||
      (iris.size > 0 && variables.some(name => iris.has(entry.row[name]?.value)));
    return entry.isMatch;
  }
}
