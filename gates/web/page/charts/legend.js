// The legend of a time chart. A click hides or shows a series, and a click with Shift shows that series alone.

import { el } from "../ui/dom.js";
import { createSwatch, seriesColor } from "./colors.js";
import { setCuttableText } from "./text.js";

/** List of series, each of which keeps its color while others come and go. */
export class Legend {
  constructor(onToggle) {
    this.onToggle = onToggle;
    this.entries = new Map(); // series ID -> { button, colorIndex }
    this.element = el("div", { class: "chart-legend", role: "group", "aria-label": "Series" });
  }

  show(series) {
    const ids = new Set(series.map(({ id }) => id));
    for (const [id, { button }] of this.entries) {
      if (ids.has(id)) continue;
      button.remove();
      this.entries.delete(id);
    }
    series.forEach(({ id, name }, index) => {
      if (!this.entries.has(id)) this.entries.set(id, this.createEntry(id));
      const { button } = this.entries.get(id);
      setCuttableText(button.lastChild, name);
      button.ariaLabel = name;
      if (series.length === 1) button.ariaPressed = "true"; // a compact chart has no legend with which to show it again
      if (this.element.children[index] !== button)
        this.element.insertBefore(button, this.element.children[index] ?? null);
    });
  }

  isHidden(id) {
    return this.entries.get(id).button.ariaPressed === "false";
  }

  colorOf(id) {
    return seriesColor(this.entries.get(id).colorIndex);
  }

  createEntry(id) {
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
    const button = el("button", attributes, createSwatch(seriesColor(colorIndex)), el("span", { class: "name" }));
    return { button, colorIndex };
  }

  toggleOthers(selectedId) {
    const isAlone = [...this.entries.keys()].every(id => this.isHidden(id) === (id !== selectedId));
    for (const [id, { button }] of this.entries) button.ariaPressed = String(isAlone || id === selectedId);
  }
}
