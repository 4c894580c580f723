// The legend of a time chart. A click hides or shows a series, and a click with Shift shows that series alone.

import { el, setText } from "../ui/dom.js";
import { createSwatch, seriesColor } from "./colors.js";
import { setCuttableText } from "./text.js";

/** List of series, each of which keeps its color while others come and go. */
export class Legend {
  constructor(onToggle) {
    this.onToggle = onToggle;
    this.entries = new Map(); // series ID -> { button, color, colorIndex }
    const scheduleCount = () => requestAnimationFrame(() => this.showOverflowCount());
    this.list = el("div", {
      class: "chart-legend",
      role: "group",
      "aria-label": "Series",
      on: { scroll: scheduleCount },
    });
    this.moreButton = el("button", {
      type: "button",
      class: "quiet",
      hidden: true,
      on: { click: () => this.scrollOn() },
    });
    this.element = el("div", { class: "legend-area" }, this.list, this.moreButton);
    this.resizeObserver = new ResizeObserver(scheduleCount);
    this.resizeObserver.observe(this.list);
  }

  /** Show [{ id, name, isEmpty }, ...]. A series can have a `color` of its own. */
  show(series) {
    const ids = new Set(series.map(({ id }) => id));
    for (const [id, { button }] of this.entries) {
      if (ids.has(id)) continue;
      button.remove();
      this.entries.delete(id);
    }
    series.forEach(({ id, name, isEmpty = false, color }, index) => {
      if (!this.entries.has(id)) this.entries.set(id, this.createEntry(id, color));
      const { button } = this.entries.get(id);
      setCuttableText(button.lastChild, name);
      button.classList.toggle("no-values", isEmpty);
      button.ariaLabel = isEmpty ? `${name} (no values)` : name;
      if (series.length === 1) button.ariaPressed = "true"; // a compact chart has no legend with which to show it again
      if (this.list.children[index] !== button) this.list.insertBefore(button, this.list.children[index] ?? null);
    });
    requestAnimationFrame(() => this.showOverflowCount());
  }

  /** Say how many series are scrolled out of sight. */
  showOverflowCount() {
    const { top, bottom } = this.list.getBoundingClientRect();
    const count = [...this.list.children]
      .map(button => button.getBoundingClientRect())
      .map(box => box.top + box.height / 2)
      .filter(middle => middle < top || middle > bottom).length;
    this.moreButton.hidden = count === 0;
    setText(this.moreButton, `+${count} more`);
  }

  /** Scroll to the next series, or from the last ones back to the first. */
  scrollOn() {
    const { scrollTop, clientHeight, scrollHeight } = this.list;
    this.list.scrollTop = scrollTop + clientHeight >= scrollHeight - 1 ? 0 : scrollTop + clientHeight;
  }

  destroy() {
    this.resizeObserver.disconnect();
  }

  isHidden(id) {
    return this.entries.get(id).button.ariaPressed === "false";
  }

  colorOf(id) {
    return this.entries.get(id).color;
  }

  createEntry(id, ownColor) {
    const usedIndexes = new Set([...this.entries.values()].map(entry => entry.colorIndex));
    let colorIndex = 0;
    while (usedIndexes.has(colorIndex)) colorIndex += 1;
    const click = event => {
      if (event.shiftKey) this.toggleOthers(id);
      else button.ariaPressed = String(this.isHidden(id));
      this.onToggle();
    };
    const attributes = {
      type: "button",
      "aria-pressed": "true",
      title: "Click to hide or show. Shift+click to show alone.",
      on: { click },
    };
    const color = ownColor ?? seriesColor(colorIndex);
    const button = el("button", attributes, createSwatch(color), el("span", { class: "name" }));
    return { button, color, colorIndex: ownColor ? null : colorIndex };
  }

  toggleOthers(selectedId) {
    const isAlone = [...this.entries.keys()].every(id => this.isHidden(id) === (id !== selectedId));
    for (const [id, { button }] of this.entries) button.ariaPressed = String(isAlone || id === selectedId);
  }
}
