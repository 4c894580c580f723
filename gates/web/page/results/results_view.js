// Query results with their toolbar: the choice of view, search, pause, the log of changes, and downloads.

import { prefixesByNamespace } from "../rdf/prefixes.js";
import { declaredPrefixes, queryForm } from "../rdf/tokenizer.js";
import { serializeTriples } from "../rdf/triples.js";
import { announce } from "../ui/announce.js";
import { throttle } from "../ui/batching.js";
import { segmentedControl } from "../ui/controls.js";
import { el, pluralize, setText } from "../ui/dom.js";
import { downloadFile, nameFile, resultsToCsv } from "../ui/download.js";
import { iconButton } from "../ui/icons.js";
import { menuButton } from "../ui/menu.js";
import { ChangeLog } from "./change_log.js";
import { ResultsDisplay, VIEWS } from "./results_display.js";
import { RowSearch } from "./row_search.js";

/** Toolbar and display of a QueryResults. The element is hidden until there are results, and fills its parent. */
export class ResultsView {
  /**
   * @param label Accessible name of the table or drawing.
   * @param settings `placeholder` is shown if the query has no rows, and `tools` are further buttons for the toolbar.
   *   `onViewChange()` is called when the user changes the view, its options or the search.
   */
  constructor(results, label, { placeholder = "No rows", tools = [], onViewChange = () => {} } = {}) {
    this.results = results;
    this.search = new RowSearch(() => this.display.refresh());
    this.search.input.addEventListener("input", () => onViewChange());
    this.pendingSearch = null; // { sparql, text }, until the results of that query arrive
    this.noRows = el("div", {}, placeholder);
    this.noMatches = el("div", {}, "No matching rows");
    this.display = new ResultsDisplay(results, label, {
      placeholder: el("div", {}, this.noRows, this.noMatches),
      onOptionsChange: onViewChange,
      onPause: () => this.handleRows(),
      filterEntries: entries => this.search.filter(entries, results.variables),
    });
    this.viewSwitch = segmentedControl("View", VIEWS, id => {
      this.display.setView(id);
      onViewChange();
    });
    this.changeLog = new ChangeLog(results);
    this.rowCount = el("output", { class: "size", "aria-live": "off" });
    this.pauseButton = iconButton("Pause", "Pause", () => this.setPaused(!this.display.isPaused));
    this.logButton = iconButton("History", "Recent changes", () => this.showChangeLog(this.changeLog.element.hidden), {
      "aria-pressed": "false",
    });
    const toolbar = el(
      "div",
      { class: "tools results-toolbar" },
      this.viewSwitch.element,
      this.rowCount,
      el(
        "div",
        { class: "results-tools" },
        this.search.element,
        ...tools,
        this.pauseButton,
        this.logButton,
        iconButton("Code", "Show IRIs and datatypes", event => this.toggleExactTerms(event.currentTarget), {
          "aria-pressed": "false",
        }),
        menuButton("Download", "Download", () => this.listDownloads()),
      ),
    );
    this.element = el("div", { class: "results", hidden: true }, toolbar, this.display.element, this.changeLog.element);
    this.scheduleViewUpdate = throttle(() => this.offerViews(), 500);
    results.addEventListener("reset", () => this.reset());
    results.addEventListener("rows", () => this.handleRows());
    results.addEventListener("state", () => this.updateLiveControls());
    results.addEventListener("change", ({ detail }) => this.announceChange(detail));
  }

  /** Switch to a view, as `ResultsDisplay.setView` does. */
  setView(id, options) {
    this.display.setView(id, options);
    this.viewSwitch.select(this.display.view.id);
    this.offerViews();
  }

  /** Return the text that is searched for in the rows of a query. */
  getSearch(sparql) {
    if (sparql === this.sparql) return this.search.input.value;
    return sparql === this.pendingSearch?.sparql ? this.pendingSearch.text : "";
  }

  /** Search the rows of a query, now or when they arrive. */
  setSearch(sparql, text) {
    if (sparql === this.sparql) this.search.setText(text);
    else this.pendingSearch = { sparql, text };
  }

  reset() {
    const { sparql, variables, bag } = this.results;
    // The view was chosen for other columns. Number would reduce any results to a count, and hide why there are no rows.
    const isEdited = this.sparql && sparql !== this.sparql;
    const acceptsAnything = this.display.view.accepts(variables, []);
    const hasOtherColumns = variables.join() !== this.columns;
    const isUnsuitable = bag.size === 0 ? hasOtherColumns || acceptsAnything : hasOtherColumns && acceptsAnything;
    if (isEdited && isUnsuitable) this.setView("table", {});
    this.columns = variables.join();
    const searchText = this.getSearch(sparql);
    if (sparql !== this.sparql) this.search.reset(prefixesByNamespace(declaredPrefixes(sparql)));
    this.sparql = sparql;
    this.pendingSearch = null;
    this.search.setText(searchText);
    this.element.hidden = false;
    if (bag.size > 0 && !this.display.view.accepts(variables, bag.sampleRows())) this.setView("table", {});
    this.offerViews();
  }

  handleRows() {
    const size = this.display.rowCount;
    setText(this.rowCount, pluralize(size, "row") + (this.display.isPaused ? " (paused)" : ""));
    this.noRows.hidden = size > 0;
    this.noMatches.hidden = size === 0;
    this.scheduleViewUpdate();
  }

  /** Offer only the views that can draw the rows. */
  offerViews() {
    const sampleRows = this.results.bag.sampleRows();
    for (const view of VIEWS) {
      this.viewSwitch.buttonsById.get(view.id).hidden =
        view !== this.display.view && !view.accepts(this.results.variables, sampleRows);
    }
  }

  updateLiveControls() {
    const { isLive } = this.results;
    this.pauseButton.hidden = this.logButton.hidden = !isLive;
    this.pauseButton.setAttribute("aria-pressed", String(this.display.isPaused));
    if (isLive) return;
    this.showChangeLog(false);
    if (this.display.isPaused) this.setPaused(false);
  }

  setPaused(isPaused) {
    this.display.setPaused(isPaused);
    this.pauseButton.setAttribute("aria-pressed", String(isPaused));
  }

  showChangeLog(isVisible) {
    this.changeLog.setVisible(isVisible);
    this.logButton.setAttribute("aria-pressed", String(isVisible));
  }

  toggleExactTerms(toggleButton) {
    const { table } = this.display;
    table.showsExactTerms = !table.showsExactTerms;
    toggleButton.setAttribute("aria-pressed", String(table.showsExactTerms));
    this.setView("table");
  }

  announceChange({ added, changed, removed }) {
    if (this.display.isStale || this.display.isPaused) return;
    announce(`${pluralize(added.length, "row")} added, ${changed.length} changed, ${removed.length} removed`);
  }

  /** Return the menu items that save the rows that are shown. */
  listDownloads() {
    const { variables, sparql } = this.results;
    const form = queryForm(sparql);
    const toJson = rows =>
      JSON.stringify(
        form === "ASK"
          ? { head: {}, boolean: rows[0].boolean.value === "true" }
          : { head: { vars: variables }, results: { bindings: rows } },
      );
    const name = nameFile("results", !this.results.warning && this.display.rows().length === this.display.rowCount);
    const item = (title, extension, type, serialize) => [
      "Download",
      title,
      () => downloadFile(`${name}.${extension}`, type, serialize(this.display.rows())),
    ];
    return [
      item("CSV", "csv", "text/csv", rows => resultsToCsv(variables, rows)),
      item("JSON", "json", "application/sparql-results+json", toJson),
      ["CONSTRUCT", "DESCRIBE"].includes(form) && item("Turtle", "ttl", "text/turtle", serializeTriples),
    ];
  }
}
