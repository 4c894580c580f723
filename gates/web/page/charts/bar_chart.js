// Horizontal bars. They are a list in HTML, so that each name and value can be read, selected and followed as a link.

import { el, pluralize } from "../ui/dom.js";
import { renderName } from "./drawing_view.js";
import { patchChildren } from "./patch.js";
import { measureText } from "./text.js";
import { chooseDecimals, renderLimitSign } from "./value_format.js";
import { findExtent } from "./values.js";

/** Chart of bars that start at zero. Its `note` says what the dashed lines are. */
export class BarChart {
  constructor(label, { isCompact, format }) {
    Object.assign(this, { label, isCompact, format, note: "" });
    this.element = el("ul", { class: "bar-chart" });
  }

  /** Replace the data with [{ name, iri, value }, ...]. A bar can have a `format` with its own limits and unit. */
  show(bars) {
    const { format } = this;
    const formats = bars.map(bar => bar.format ?? format);
    const values = bars.map(({ value }) => value);
    const [min, max] = findExtent([0, ...values]);
    const toPercent = length => `${(100 * length) / (max - min || 1)}%`;
    const decimals = chooseDecimals(values);
    const valueTexts = values.map((value, index) => formats[index].appendUnit(format.formatNumber(value, decimals)));
    const visibleLimits = formats.map(({ limits }) => limits.filter(({ value }) => value > min && value < max));
    const notes = new Set(visibleLimits.map(limits => limits.map(({ amount }) => `Limit: ${amount}.`).join(" ")));
    this.note = notes.size > 1 ? "Dashed lines are the limits of their bars." : ([...notes][0] ?? "");
    const renderLimitLine = ({ id, value, text }) => {
      const line = el("span", { class: `limit-line ${id}`, title: text });
      line.style.left = toPercent(value - min);
      return line;
    };
    const measureColumn = texts =>
      `${Math.ceil(Math.max(...texts.map(text => measureText(text.replace(/\d/g, "0"))))) + 6}px`;
    const signSpace = formats.some(({ limits }) => limits.length) ? "00 " : "";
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
        const limit = formats[index].findExceededLimit(bar.value);
        return el(
          "li",
          { class: limit?.id },
          name,
          el(
            "span",
            { class: limit ? "value beyond-limit" : "value", title: bar.value },
            limit && renderLimitSign(limit),
            valueTexts[index],
          ),
          el("span", { class: "track" }, fill, ...visibleLimits[index].map(renderLimitLine)),
        );
      }),
    );
  }

  destroy() {
    this.element.remove();
  }
}
