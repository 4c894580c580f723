// The area that shows query results, either as a table or as one of the visualizations. It draws only while it is visible.

import { VISUALIZATIONS } from "../charts/visualizations.js";
import { throttle } from "../ui/batching.js";
import { el, setText } from "../ui/dom.js";
import { ResultsTable } from "./results_table.js";
import { SAMPLE_ROWS, entriesToRows } from "./row_bag.js";

const DRAW_INTERVAL_MS = 300;
const TABLE_VIEW = { id: "table", title: "Table", icon: "Table", accepts: () => true };
export const VIEWS = [TABLE_VIEW, ...VISUALIZATIONS];

/** View of a QueryResults without a toolbar. Its element fills its parent. */
export class ResultsDisplay {
  /**
   * @param label Accessible name of the table or drawing.
   * @param settings `placeholder` is shown while there are no rows. `filterEntries(entries)` returns the entries to
   *   show. `isCompact` and `onOptionsChange()` are as in visualizations.js. `rowAction` is as for a ResultsTable.
   *   `onPause()` is called when the display has been paused or resumed, or has taken other rows for its pause.
   */
  constructor(results, label, settings = {}) {
    const {
      isCompact = false,
      placeholder = "No rows",
      filterEntries = entries => entries,
      onOptionsChange = () => {},
      rowAction = null,
    } = settings;
    Object.assign(this, { results, label, isCompact, filterEntries, onOptionsChange, onPause: settings.onPause });
    this.view = TABLE_VIEW;
    this.options = {};
    this.visualization = null;
    this.pausedEntries = null;
    this.table = new ResultsTable(results, label, () => this.setPaused(this.isPaused), rowAction);
    this.canvas = el("div", { class: "visualization", hidden: true });
    this.placeholder = el("div", { class: "placeholder", hidden: true }, placeholder);
    this.requirement = el("div", { class: "placeholder", hidden: true });
    this.tableNote = el("p", { class: "table-note", hidden: true });
    this.element = el(
      "div",
      { class: "results-display" },
      this.table.element,
      this.tableNote,
      this.canvas,
      this.placeholder,
      this.requirement,
    );
    this.table.element.hidden = true;
    this.scheduleDraw = throttle(() => this.draw(), DRAW_INTERVAL_MS);
    results.addEventListener("reset", () => this.reset());
    results.addEventListener("rows", () => this.isPaused || this.refresh());
    results.addEventListener("highlights", () => this.view === TABLE_VIEW && this.refresh());
    this.resizeObserver = new ResizeObserver(() => this.isStale && this.refresh());
    this.resizeObserver.observe(this.element);
  }

  get isPaused() {
    return this.pausedEntries !== null;
  }

  /** Switch to the view with an ID from VIEWS. An unknown ID selects the table. */
  setView(id, options = this.options) {
    this.view = VIEWS.find(view => view.id === id) ?? TABLE_VIEW;
    this.options = options;
    if (this.isCompact) this.table.setTileOptions(options);
    this.removeVisualization();
    this.refresh();
  }

  /** Freeze or unfreeze the display. The results stay up to date while it is frozen. */
  setPaused(isPaused) {
    const copyEntries = () =>
      this.results.bag.entries.filter(({ state }) => state !== "removed").map(({ row }) => ({ row, state: "" }));
    this.pausedEntries = isPaused ? copyEntries() : null;
    this.refresh();
    this.onPause?.();
  }

  /** The number of rows, as of the pause if there is one. */
  get rowCount() {
    return this.pausedEntries?.length ?? this.results.bag.size;
  }

  /** Return the rows that are shown. */
  rows() {
    return entriesToRows(this.entries());
  }

  entries() {
    return this.filterEntries(this.pausedEntries ?? this.results.bag.entries);
  }

  reset() {
    this.pausedEntries = null;
    this.table.element.scrollTop = 0;
    this.removeVisualization();
  }

  refresh() {
    if (!this.results.hasResults) return;
    this.isStale = this.element.offsetParent === null;
    if (this.isStale) return;
    if (this.view !== TABLE_VIEW) {
      if (this.visualization) this.scheduleDraw();
      else this.draw();
      return;
    }
    const entries = this.entries();
    this.showOnly(entries.length ? this.table.element : this.placeholder);
    this.table.show(entries);
    setText(this.tableNote, this.table.tileColumns?.column.note ?? "");
  }

  draw() {
    if (this.view === TABLE_VIEW || !this.element.isConnected) return;
    const { variables } = this.results;
    const rows = this.rows();
    // Some visualizations, such as a count, also accept empty results.
    if (!this.view.accepts(variables, rows.slice(0, SAMPLE_ROWS))) {
      this.removeVisualization();
      this.requirement.textContent = this.view.requirement;
      this.showOnly(rows.length ? this.requirement : this.placeholder);
      return;
    }
    this.showOnly(this.canvas);
    this.visualization ??= this.createVisualization();
    this.visualization.show(variables, rows);
  }

  createVisualization() {
    const onOptionsChange = options => {
      this.options = options;
      this.onOptionsChange();
    };
    const visualization = this.view.create(this.label, {
      isCompact: this.isCompact,
      options: this.options,
      onOptionsChange,
      sparql: this.results.sparql ?? "",
    });
    this.canvas.replaceChildren(visualization.element);
    return visualization;
  }

  removeVisualization() {
    this.visualization?.destroy();
    this.visualization = null;
    this.canvas.replaceChildren();
  }

  showOnly(visibleChild) {
    for (const child of this.element.children) child.hidden = child !== visibleChild;
    this.tableNote.hidden = this.table.element.hidden;
  }

  destroy() {
    this.resizeObserver.disconnect();
    this.removeVisualization();
    this.element.remove();
  }
}
