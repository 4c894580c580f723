// Query results as a sortable table, in which a changed value changes in its cell.

import { cachedLabel, requestLabel } from "../rdf/labels.js";
import { renderExactTerm, renderTerm } from "../rdf/term_view.js";
import { termToNumber } from "../rdf/terms.js";
import { throttle } from "../ui/batching.js";
import { el } from "../ui/dom.js";
import { Grid, setCellContent } from "../ui/grid.js";
import { changedVariables } from "./row_pairing.js";
import { StackedRows } from "./stacked_rows.js";
import { TileColumns } from "./tile_columns.js";

const MAX_ROWS_SORTED_BY_LABEL = 1500; // more rows are sorted by their IRIs
const MAX_WRAPPED_CHARACTERS = 3000; // a longer text opens in a dialog
// Short, so that a value that changes every second is not highlighted all the time.
const FLASH_MS = 800;
const FLASH_KEYFRAMES = { backgroundColor: ["var(--warning-soft)", "var(--warning-soft)", "transparent"] };

const renderActionHeading = ({ rightClass }) =>
  el("th", { scope: "col", class: `action-heading ${rightClass}` }, el("span", { class: "visually-hidden" }, "Action"));

/** Table of the entries of a QueryResults' bag. */
export class ResultsTable {
  /**
   * @param onSort Called after the user has changed the order of the bag.
   * @param rowAction If given, a last column has the result of its `renderButton(entry)`. Its heading has the
   *   action's `rightClass`.
   */
  constructor(results, label, onSort, rowAction = null) {
    this.rowAction = rowAction;
    this.tileColumns = null; // a TileColumns, if the table is in a tile
    this.stackedRows = null; // likewise
    this.results = results;
    this.onSort = onSort;
    this.showsExactTerms = false;
    this.decorateRow = null; // or a function (row, cells, isRemoved), which is called whenever the row is refreshed
    this.renderedRows = new WeakMap(); // entry -> the row that its cells show
    this.grid = new Grid(label, {
      renderCells: entry => this.renderCells(entry),
      updateCells: (entry, cells) => {
        this.updateCells(entry, cells);
        this.stackedRows?.decorate(cells);
        this.decorateRow?.(entry.row, cells, entry.state === "removed");
      },
      rowClass: entry => entry.state,
      onSort: name => this.cycleSortOrder(name),
    });
    this.element = this.grid.element;
    this.element.classList.add("shows-languages");
    if (rowAction) this.element.classList.add("has-actions");
    this.termsWithLabelRequest = new WeakSet();
    this.scheduleSort = throttle(() => {
      results.bag.sortBy(results.bag.order);
      onSort();
    }, 300);
  }

  /** Lay the table out for a tile with these options. */
  setTileOptions(options) {
    this.tileColumns = new TileColumns(options);
    this.element.classList.remove("shows-languages");
    if (this.stackedRows) return;
    this.stackedRows = new StackedRows(this.grid, Boolean(this.rowAction));
    // The table itself grows when labels arrive. A change of the layout inside the observer's callback is an error.
    const updateLayout = () => this.entries && this.element.offsetParent && this.show(this.entries);
    const observer = new ResizeObserver(() => requestAnimationFrame(updateLayout));
    this.scheduleLayout = throttle(updateLayout, 300);
    for (const target of [this.element, this.grid.table]) observer.observe(target);
  }

  get columnNames() {
    return this.results.variables.filter(name => !this.tileColumns?.hiddenNames.has(name));
  }

  /** Show entries, which are in reverse display order. */
  show(entries) {
    this.entries = entries;
    const { variables, order } = this.results.bag;
    const topEntries = entries.slice(-50);
    const numericNames = variables.filter(name => {
      const terms = topEntries.map(({ row }) => row[name]).filter(Boolean);
      return terms.length > 0 && terms.every(term => termToNumber(term) !== null);
    });
    const tileLayout = this.tileColumns?.fit(variables, entries, this.stackedRows.isNarrow);
    const layout = JSON.stringify([this.results.sparql, order, numericNames, this.showsExactTerms, tileLayout]);
    if (layout !== this.layout) {
      this.stackedRows?.reset();
      this.grid.setColumns(this.columnNames, order, numericNames, this.tileColumns?.getTitle);
      if (this.rowAction) this.grid.headerRow.append(renderActionHeading(this.rowAction));
    }
    this.layout = layout;
    this.grid.setRows(entries.length, index => entries[entries.length - 1 - index]);
    this.stackedRows?.fit(this.columnNames.map(name => this.tileColumns.lengthsByName.get(name)));
    if (entries.length <= MAX_ROWS_SORTED_BY_LABEL) this.requestSortLabels(entries);
  }

  /** Fetch the labels in the columns that are sorted by name, also of rows out of view, and sort again when they arrive. */
  requestSortLabels(entries) {
    for (const [name] of this.results.bag.order.filter(([, , isByName]) => isByName)) {
      for (const term of entries.map(({ row }) => row[name])) {
        if (term?.type !== "uri" || this.termsWithLabelRequest.has(term)) continue;
        this.termsWithLabelRequest.add(term);
        if (cachedLabel(term.value) === null) requestLabel(term.value, this.scheduleSort);
      }
    }
  }

  renderCell(name, row) {
    const term = row[name];
    if (this.tileColumns) {
      // Only the labels show whether two resources need their IDs to be told apart.
      if (term?.type === "uri" && cachedLabel(term.value) === null) requestLabel(term.value, this.scheduleLayout);
      return this.tileColumns.renderCell(name, row);
    }
    const render = this.showsExactTerms ? renderExactTerm : renderTerm;
    return this.grid.wrapsText ? render(term, MAX_WRAPPED_CHARACTERS) : render(term);
  }

  renderCells(entry) {
    this.renderedRows.set(entry, entry.row);
    const cells = this.columnNames.map(name => this.renderCell(name, entry.row));
    return this.rowAction ? [...cells, this.rowAction.renderButton(entry)] : cells;
  }

  /** Replace only the cells that changed, so that the others keep the focus and the selection. */
  updateCells(entry, cells) {
    const renderedRow = this.renderedRows.get(entry);
    if (renderedRow === entry.row) return;
    const changedNames = changedVariables(this.results.variables, renderedRow, entry.row);
    this.columnNames.forEach((name, column) => {
      if (!changedNames.includes(name) && !this.tileColumns?.dependsOn(name, changedNames)) return;
      setCellContent(cells[column], this.renderCell(name, entry.row)).animate(FLASH_KEYFRAMES, FLASH_MS);
    });
    this.renderedRows.set(entry, entry.row);
  }

  /** Sort by a column: first ascending, then descending, then in the original order. */
  cycleSortOrder(name) {
    const { bag } = this.results;
    const isDescending = bag.order.length === 1 && bag.order[0][0] === name ? bag.order[0][1] : null;
    const isByName = !this.showsExactTerms && bag.size <= MAX_ROWS_SORTED_BY_LABEL;
    bag.sortBy(isDescending ? [] : [[name, isDescending !== null, isByName]]);
    this.onSort();
    this.grid.headerRow.children[this.columnNames.indexOf(name)].firstChild.focus();
  }
}
