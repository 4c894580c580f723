// Horizontal bars. They are a list in HTML, so that each name and value can be read, selected and followed as a link.

import { el, pluralize } from "../ui/dom.js";
import { renderName } from "./drawing_view.js";
import { patchChildren } from "./patch.js";
import { measureText } from "./text.js";
import { findExtent, formatQuantity } from "./values.js";

/** Chart of bars that start at zero. */
export class BarChart {
  constructor(label, { isCompact, unit }) {
    Object.assign(this, { label, isCompact, unit });
    this.element = el("ul", { class: "bar-chart" });
  }

  /** Replace the data with [{ name, iri, value }, ...]. */
  show(bars) {
    const [min, max] = findExtent([0, ...bars.map(({ value }) => value)]);
    const toPercent = length => `${(100 * length) / (max - min || 1)}%`;
    const valueTexts = bars.map(({ value }) => formatQuantity(value, this.unit));
    const measureColumn = texts =>
      `${Math.ceil(Math.max(...texts.map(text => measureText(text.replace(/\d/g, "0"))))) + 6}px`;
    this.element.ariaLabel = `${this.label}: ${pluralize(bars.length, "bar")}`;
    this.element.style.setProperty("--name-width", measureColumn(bars.map(({ name }) => name)));
    this.element.style.setProperty("--value-width", measureColumn(valueTexts));
    patchChildren(
      this.element,
      bars.map((bar, index) => {
        const fill = el("span", { class: "bar" });
        Object.assign(fill.style, {
          marginLeft: toPercent(Math.min(0, bar.value) - min),
          width: toPercent(Math.abs(bar.value)),
        });
        const name = renderName(this.isCompact ? { name: bar.name } : bar); // compact rows are too close together to tap
        return el(
          "li",
          {},
          name,
          el("span", { class: "value", title: bar.value }, valueTexts[index]),
          el("span", { class: "track" }, fill),
        );
      }),
    );
  }

  destroy() {
    this.element.remove();
  }
}
