// Horizontal bars. They are a list in HTML, so that each name and value can be read, selected and followed as a link.

import { el, pluralize } from "../ui/dom.js";
import { renderName } from "./drawing_view.js";
import { patchChildren } from "./patch.js";
import { measureText } from "./text.js";
import { chooseDecimals } from "./value_format.js";
import { findExtent } from "./values.js";

/** Chart of bars that start at zero. Its `note` says what the dashed lines are. */
export class BarChart {
  constructor(label, { isCompact }) {
    Object.assign(this, { label, isCompact, note: "" });
    this.element = el("ul", { class: "bar-chart" });
  }

  /** Replace the data with [{ name, iri, value, format }, ...]. A bar can have the `exactValue` as a text. */
  show(bars) {
    const values = bars.map(({ value }) => value);
    const [min, max] = findExtent([0, ...values]);
    const toPercent = length => `${(100 * length) / (max - min || 1)}%`;
    const decimals = chooseDecimals(values);
    const valueTexts = bars.map(({ value, format }) => `≈${format.formatQuantity(value, decimals)}`);
    const visibleLimits = bars.map(({ format }) => format.limits.filter(({ value }) => value > min && value < max));
    const notes = new Set(visibleLimits.map(limits => limits.map(({ amount }) => `Limit: ${amount}.`).join(" ")));
    this.note = notes.size > 1 ? "Dashed lines are the limits of their bars." : ([...notes][0] ?? "");
    const renderLimitLine = ({ id, value, text }) => {
      const line = el("span", { class: `limit-line ${id}`, title: text });
      line.style.left = toPercent(value - min);
      return line;
    };
    const measureColumn = texts =>
      `${Math.ceil(Math.max(...texts.map(text => measureText(text.replace(/\d/g, "0"))))) + 6}px`;
    const signSpace = bars.some(({ format }) => format.limits.length) ? "00 " : "";
    this.element.ariaLabel = `${this.label}: ${pluralize(bars.length, "bar")}`;
    this.element.style.setProperty("--name-width", measureColumn(bars.map(({ name }) => name)));
    this.element.style.setProperty("--value-width", measureColumn(valueTexts.map(text => signSpace + text)));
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
          { class: bar.format.findExceededLimit(bar.value)?.id },
          name,
          bar.format.render(bar.exactValue ?? bar.value, { decimals, className: "amount" }),
          el("span", { class: "track" }, fill, ...visibleLimits[index].map(renderLimitLine)),
        );
      }),
    );
  }

  destroy() {
    this.element.remove();
  }
}
