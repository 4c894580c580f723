// A virtualized table: only the visible rows are in the document, between two spacer rows.
//
// All rows have the same height, so a row's position follows from its index. A row keeps its element while it is
// visible, so that its focus survives when other rows are added.
//
// With `wrapText()`, rows take the height that they need. All of them are then in the document, so the caller must limit
// their number.
//
// The table is a single tab stop. Enter moves the focus to its links, the arrow keys move between cells, and Escape
// moves back out.

import { el } from "./dom.js";
import { limitText } from "./format.js";

export const ROW_HEIGHT = 32; // pixels; must match tables.css
const OVERSCAN_ROWS = 6;
const FOCUSABLE = "a, button";

/** Scrollable table for any number of rows. */
export class Grid {
  /**
   * @param label Accessible name of the table.
   * @param options `renderCells(row)` returns a row's strings or nodes, and `rowClass(row)` its CSS class. With
   *   `onSort(name)`, the column headings are buttons. `updateCells(row, cells)` is called for each visible row on each
   *   refresh, and may change its cells with `setCellContent`.
   */
  constructor(label, { renderCells, rowClass = _row => "", onSort = null, updateCells = (_row, _cells) => {} }) {
    this.updateCells = updateCells;
    this.renderCells = renderCells;
    this.rowClass = rowClass;
    this.onSort = onSort;
    this.rowElements = new Map();
    this.rowHeight = ROW_HEIGHT;
    this.wrapsText = false;
    this.rowCount = this.rowsAbove = this.rowsBelow = 0;
    this.headerRow = el("tr", { "aria-rowindex": 1 });
    this.topSpacer = el("tr", { class: "gap", "aria-hidden": "true" }, el("td"));
    this.bottomSpacer = el("tr", { class: "gap", "aria-hidden": "true" }, el("td"));
    this.body = el("tbody", {}, this.topSpacer, this.bottomSpacer);
    this.table = el("table", { "aria-label": label, "aria-rowcount": 0 }, el("thead", {}, this.headerRow), this.body);
    this.element = el(
      "div",
      {
        class: "grid",
        tabindex: 0,
        role: "region",
        "aria-label": label,
        on: { scroll: () => this.scheduleRefresh(), keydown: event => this.handleKey(event) },
      },
      this.table,
    );
    new ResizeObserver(() => this.scheduleRefresh()).observe(this.element);
  }

  /**
   * Set the column headings and discard the rendered rows.
   *
   * `order` is [[name, isDescending], ...], of which the first gets an arrow. The columns in `numericNames` are aligned to the right.
   * `getTitle(name)` returns the text of a heading.
   */
  setColumns(names, order = [], numericNames = [], getTitle = name => name) {
    this.columnClasses = names.map(name => (numericNames.includes(name) ? "number" : null));
    this.headerRow.replaceChildren(
      ...names.map((name, column) =>
        this.createHeading(
          name,
          limitText(getTitle(name)),
          order[0]?.[0] === name && order[0],
          this.columnClasses[column],
        ),
      ),
    );
    for (const spacer of [this.topSpacer, this.bottomSpacer]) spacer.firstChild.colSpan = Math.max(1, names.length);
    this.rowElements.clear();
    this.body.replaceChildren(this.topSpacer, this.bottomSpacer);
  }

  createHeading(name, title, sortCondition, className) {
    const direction = sortCondition && (sortCondition[1] ? "descending" : "ascending");
    const content = this.onSort
      ? el("button", { type: "button", class: "sort", on: { click: () => this.onSort(name) } }, title)
      : title;
    return el("th", { scope: "col", class: className, "aria-sort": direction }, content);
  }

  /** Show `rowCount` rows. `getRow(index)` must return the same object for the same row. */
  setRows(rowCount, getRow) {
    this.rowCount = rowCount;
    this.getRow = getRow;
    this.table.setAttribute("aria-rowcount", String(rowCount + 1));
    this.refresh();
  }

  /** Set the height of the rows, for styles that use `--row-height`. */
  setRowHeight(pixels) {
    const scrollTop = (this.element.scrollTop * pixels) / this.rowHeight;
    const hasChanged = pixels !== this.rowHeight;
    this.rowHeight = pixels;
    this.element.style.setProperty("--row-height", `${pixels}px`);
    this.refresh();
    // Keep the first visible row. An assignment ends a smooth scroll, even if the position is the same.
    if (hasChanged) this.element.scrollTop = scrollTop;
  }

  /** Fit the table to its box, and wrap long texts instead of cutting them off. */
  wrapText() {
    this.wrapsText = true;
    this.element.classList.add("wrapped");
  }

  scheduleRefresh() {
    this.refreshFrame ??= requestAnimationFrame(() => {
      this.refreshFrame = undefined;
      this.refresh();
    });
  }

  /** Render the rows that are visible at the current scroll position. */
  refresh() {
    if (!this.getRow) return;
    const [start, end] = this.wrapsText ? [0, this.rowCount] : this.measureVisibleRange();
    const visible = new Map();
    for (let index = start; index < end; index += 1) {
      const row = this.getRow(index);
      visible.set(row, this.renderRow(row, index));
    }
    for (const [row, rowElement] of this.rowElements) if (!visible.has(row)) rowElement.remove();
    this.rowElements = visible;
    this.arrangeRows([...visible.values()]);
    this.setSpacers(start, this.rowCount - end);
  }

  /** Return the index of the first row to render, and the index after the last. */
  measureVisibleRange() {
    this.reserveHeight();
    const { scrollTop, clientHeight } = this.element;
    if (scrollTop > 0) this.keepColumnWidths();
    const start = Math.min(Math.floor(scrollTop / this.rowHeight), this.rowCount) - OVERSCAN_ROWS;
    const end = Math.ceil((scrollTop + (clientHeight || 600)) / this.rowHeight) + OVERSCAN_ROWS;
    return [Math.max(0, start), Math.min(this.rowCount, end)];
  }

  /** Let columns grow but not shrink, so that they do not jitter as rows scroll past. */
  keepColumnWidths() {
    const headings = [...this.headerRow.children];
    const widths = headings.map(heading => heading.offsetWidth);
    headings.forEach((heading, column) => {
      heading.style.minWidth = `${widths[column]}px`;
    });
  }

  /** Give the table the height of all its rows. This must happen before the visible area is measured. */
  reserveHeight() {
    const rowsBelow = this.rowCount - this.rowElements.size - this.rowsAbove;
    if (rowsBelow !== this.rowsBelow) this.setSpacers(Math.min(this.rowsAbove, this.rowCount), Math.max(0, rowsBelow));
  }

  setSpacers(rowsAbove, rowsBelow) {
    [this.rowsAbove, this.rowsBelow] = [rowsAbove, rowsBelow];
    this.topSpacer.firstChild.style.height = `${rowsAbove * this.rowHeight}px`;
    this.bottomSpacer.firstChild.style.height = `${rowsBelow * this.rowHeight}px`;
  }

  renderRow(row, index) {
    const rowElement =
      this.rowElements.get(row) ??
      el(
        "tr",
        {},
        ...this.renderCells(row).map((content, column) =>
          setCellContent(el("td", { class: this.columnClasses[column] }), content),
        ),
      );
    this.updateCells(row, rowElement.cells);
    const className = this.rowClass(row);
    if (rowElement.className !== className) rowElement.className = className;
    rowElement.setAttribute("aria-rowindex", String(index + 2));
    return rowElement;
  }

  /** Put row elements in order with few moves, because moving an element takes its focus. */
  arrangeRows(rowElements) {
    let next = this.topSpacer.nextSibling;
    for (const rowElement of rowElements) {
      if (next === rowElement) next = next.nextSibling;
      else this.body.insertBefore(rowElement, next);
    }
  }

  handleKey(event) {
    const cell = event.target.closest("tbody td");
    let focusTarget = null;
    if (event.target === this.element) {
      const top = this.element.getBoundingClientRect().top + ROW_HEIGHT;
      if (event.key === "Enter") {
        focusTarget = [...this.body.querySelectorAll(FOCUSABLE)].find(link => link.getBoundingClientRect().top >= top);
      }
    } else if (cell) {
      focusTarget = event.key === "Escape" ? this.element : findAdjacentLink(cell, event.key);
    }
    if (!focusTarget) return;
    event.preventDefault();
    focusTarget.focus();
  }
}

/** Return the nearest link or button in the direction of an arrow key, or null. */
function findAdjacentLink(cell, key) {
  const sibling = {
    ArrowDown: "nextElementSibling",
    ArrowRight: "nextElementSibling",
    ArrowUp: "previousElementSibling",
    ArrowLeft: "previousElementSibling",
  }[key];
  if (sibling === undefined) return null;
  const isHorizontal = key === "ArrowLeft" || key === "ArrowRight";
  const column = [...cell.parentNode.children].indexOf(cell);
  for (let node = (isHorizontal ? cell : cell.parentNode)[sibling]; node; node = node[sibling]) {
    const link = (isHorizontal ? node : node.children[column])?.querySelector(FOCUSABLE);
    if (link) return link;
  }
  return null;
}

/** Fill a cell with a string or a node, and return the cell. */
export function setCellContent(cell, content) {
  cell.replaceChildren(content ?? "");
  for (const link of cell.querySelectorAll(FOCUSABLE)) link.tabIndex = -1;
  cell.title = cell.textContent.length > 40 ? cell.textContent : "";
  return cell;
}
