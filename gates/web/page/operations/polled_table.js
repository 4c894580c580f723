// A table for lists that are fetched again and again.

import { el } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { renderTable } from "../ui/table.js";

/** Table that replaces only the cells that have changed, so that a refresh keeps the focus and the text selection. */
export class PolledTable {
  /**
   * @param label Accessible name of the table.
   * @param columns Each is [heading, function that returns an item's text, number or node, optional CSS class].
   * @param options `key(item)` identifies an item, `id` is the ID of the <tbody>, and the element `placeholder` is shown
   *   instead of an empty table.
   */
  constructor(label, columns, { key, id = null, placeholder = el("div") }) {
    this.columns = columns;
    this.key = key;
    this.rowsByKey = new Map();
    this.body = el("tbody", { id });
    const headings = columns.map(([heading, , className]) => [heading, { class: className }]);
    const frameAttributes = { tabindex: 0, role: "region", "aria-label": `Table: ${label}`, hidden: true };
    this.table = renderTable(label, headings, this.body, frameAttributes);
    this.placeholder = el("div", { class: "card", hidden: true }, placeholder);
    this.element = el("div", { class: "polled-table" }, this.table, this.placeholder);
  }

  show(items) {
    this.table.hidden = items.length === 0;
    this.placeholder.hidden = items.length > 0;
    const rowsByKey = new Map();
    for (const item of items) {
      let key = String(this.key(item));
      while (rowsByKey.has(key)) key += "+"; // items with the same key get a row each
      const row = this.rowsByKey.get(key) ?? this.appendRow();
      this.columns.forEach(([, render], column) => setContent(row.cells[column], render(item)));
      rowsByKey.set(key, row);
    }
    for (const [key, row] of this.rowsByKey) if (!rowsByKey.has(key)) row.remove();
    this.rowsByKey = rowsByKey;
    // Rows stay in place while the user may be about to press one of their buttons.
    if (this.body.matches(":is(:hover, :focus-within):has(button)")) return;
    [...rowsByKey.values()].forEach((row, index) => {
      if (this.body.rows[index] !== row) this.body.rows[index].before(row);
    });
  }

  appendRow() {
    return this.body.appendChild(
      el("tr", {}, ...this.columns.map(([, , className]) => el("td", { class: className }))),
    );
  }
}

/** Make a text, number or node the only content of an element, unless the element already has equal content. */
export function setContent(element, content) {
  const node =
    content instanceof Node ? content : new Text(typeof content === "number" ? formatNumber(content) : content);
  if (!node.isEqualNode(element.firstChild)) element.replaceChildren(node);
}
