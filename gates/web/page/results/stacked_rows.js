// The layout of a tile's table that is too narrow for its columns. The first cell and the row's button share the first
// line, and the other cells follow below with their titles. The styles are in results.css.
//
// The grid needs rows of one height, so each column has the same room in every row.

import { ROW_HEIGHT } from "../ui/grid.js";

const MAX_NARROW_PIXELS = 420;
const LINE_PIXELS = 20;
const BASE_PIXELS = 43; // the first line, the padding and the border
const PADDING_PIXELS = 40; // beside and between two cells
const BUTTON_GAP_PIXELS = 8;
const CHARACTER_PIXELS = 7;

/** Switch between the usual and the stacked rows of a Grid. */
export class StackedRows {
  constructor(grid, hasButtons) {
    Object.assign(this, { grid, hasButtons, tableWidth: 0, sizes: [] });
  }

  /** Whether the table has about the width of a phone. */
  get isNarrow() {
    const { offsetWidth } = this.grid.element;
    return offsetWidth > 0 && offsetWidth <= MAX_NARROW_PIXELS;
  }

  /** Forget the width that the table needs, because its columns have changed. */
  reset() {
    this.tableWidth = 0;
    this.grid.element.classList.remove("stacked");
  }

  /** Choose the layout. `lengths` has, for each column, the characters of its title and its longest value. */
  fit(lengths) {
    const { element } = this.grid;
    if (element.offsetWidth === 0) return;
    const mayStack = lengths.length > 1 && (this.isNarrow || this.hasButtons);
    const isCrowded = this.isNarrow && this.hasButtons && lengths.length > 2;
    // Stacked rows always fit, so the width that the usual ones needed decides when they return.
    if (!isCrowded && element.offsetWidth >= this.tableWidth) {
      this.reset();
      const excess = element.scrollWidth - element.clientWidth;
      if (excess > 1) this.tableWidth = element.offsetWidth + excess;
    }
    const isStacked = mayStack && (isCrowded || this.tableWidth > 0);
    element.classList.toggle("stacked", isStacked);
    const buttonWidth = isStacked && element.querySelector(".row-action")?.offsetWidth;
    element.style.setProperty("--button-width", `${buttonWidth ? buttonWidth + BUTTON_GAP_PIXELS : 0}px`);
    const lineLength = (element.offsetWidth - PADDING_PIXELS) / CHARACTER_PIXELS;
    const sizes = lengths
      .slice(1)
      .map(length => (2 * length <= lineLength ? "half" : length <= lineLength ? "line" : "lines"));
    const rowHeight = isStacked ? BASE_PIXELS + LINE_PIXELS * countLines(sizes) : ROW_HEIGHT;
    if (rowHeight === this.grid.rowHeight && sizes.join() === this.sizes.join()) return;
    this.sizes = sizes;
    this.grid.setRowHeight(rowHeight);
  }

  /** Give the cells of a row their titles and sizes. */
  decorate(cells) {
    this.sizes.forEach((size, index) => {
      const [cell, heading] = [cells[index + 1], this.grid.headerRow.cells[index + 1]];
      if (cell && cell.dataset.size !== size) Object.assign(cell.dataset, { size, title: heading.textContent });
    });
  }
}

function countLines(sizes) {
  let count = 0;
  for (const size of sizes) count = size === "half" ? count + 0.5 : Math.ceil(count) + (size === "line" ? 1 : 2);
  return Math.ceil(count);
}
