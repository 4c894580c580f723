// Horizontal bars. They are a list in HTML, so that each name and value can be read, selected and followed as a link.

import { el, pluralize } from "../ui/dom.js";
import { renderName } from "./drawing_view.js";
import { patchChildren } from "./patch.js";
import { measureText } from "./text.js";
import { chooseDecimals, renderLimitSign } from "./value_format.js";
import { findExtent } from "./values.js";

const MIN_SPREAD = 0.2; // values that differ by a smaller share would give bars that look equal

/** Return the value at which bars start: zero, or a round number below positive values that are close together. */
export function chooseBaseline(values) {
  const [min, max] = findExtent(values);
  const spread = max - min;
  if (!(min > 0 && spread > max * 1e-6 && spread < max * MIN_SPREAD)) return 0;
  const step = 10 ** Math.round(Math.log10(spread / 2));
  return Math.max(0, Number((Math.floor((min - spread / 4) / step) * step).toPrecision(12)));
}

/** Chart of bars. Its `note` says where they start, unless that is zero, and what the dashed lines are. */
export class BarChart {
  constructor(label, { isCompact, format }) {
    Object.assign(this, { label, isCompact, format, note: "", baseline: 0, barCount: 0 });
    this.element = el("ul", { class: "bar-chart" });
  }

  /** Return the baseline. It stays while the values change, or else noise would make the bars jump between scales. */
  updateBaseline(values) {
    const isReached = this.baseline > 0 && values.some(value => value <= this.baseline);
    if (isReached || values.length !== this.barCount) this.baseline = chooseBaseline(values);
    this.barCount = values.length;
    return this.baseline;
  }

  /** Replace the data with [{ name, iri, value }, ...]. */
  show(bars) {
    const { format } = this;
    const values = bars.map(({ value }) => value);
    const baseline = this.updateBaseline(values);
    const [min, max] = findExtent([baseline, ...values]);
    const startText = format.appendUnit(baseline.toLocaleString("en-US", { maximumSignificantDigits: 12 }));
    const toPercent = length => `${(100 * length) / (max - min || 1)}%`;
    const decimals = chooseDecimals(values);
    const valueTexts = values.map(value => format.appendUnit(format.formatNumber(value, decimals)));
    const visibleLimits = format.limits.filter(({ value }) => value > min && value < max);
    const limitNotes = visibleLimits.map(({ amount }) => `Limit: ${amount}.`);
    this.note = [...(baseline ? [`Bars start at ${startText}.`] : []), ...limitNotes].join(" ");
    const renderLimitLine = ({ id, value, text }) => {
      const line = el("span", { class: `limit-line ${id}`, title: text });
      line.style.left = toPercent(value - min);
      return line;
    };
    const measureColumn = texts =>
      `${Math.ceil(Math.max(...texts.map(text => measureText(text.replace(/\d/g, "0"))))) + 6}px`;
    const scaleLabel = baseline > 0 && el("span", { class: "bar-scale", "aria-hidden": "true" }, `from ${startText}`);
    const signSpace = format.limits.length ? "00 " : "";
    this.element.ariaLabel = `${this.label}: ${pluralize(bars.length, "bar")}`;
    this.element.style.setProperty("--name-width", measureColumn(bars.map(({ name }) => name)));
    this.element.style.setProperty("--value-width", measureColumn(valueTexts.map(text => signSpace + text)));
    patchChildren(
      this.element,
      bars.map((bar, index) => {
        const fill = el("span", { class: "bar" });
        Object.assign(fill.style, {
          marginLeft: toPercent(Math.min(baseline, bar.value) - min),
          width: toPercent(Math.abs(bar.value - baseline)),
        });
        const name = renderName(this.isCompact ? { name: bar.name } : bar); // compact rows are too close together to tap
        const limit = format.findExceededLimit(bar.value);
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
          el("span", { class: "track" }, fill, ...visibleLimits.map(renderLimitLine), index === 0 && scaleLabel),
        );
      }),
    );
  }

  destroy() {
    this.element.remove();
  }
}
