// An interactive time series chart, with zoom, a legend that toggles series, and export as SVG or CSV.

import { drawChart, valueRange } from "./chart_svg.js";
import { button, el, setText } from "../ui/dom.js";
import { csvLine, downloadFile } from "../ui/download.js";
import { exportSvg } from "./svg_export.js";

const MAX_SERIES = 24; // more cannot be told apart
const COLOR_COUNT = 8;
const HEIGHT = 260;

/** Time series chart with its legend and toolbar. */
export class Chart {
  constructor(label, { startAtZero = false } = {}) {
    this.label = label;
    this.startAtZero = startAtZero;
    this.hiddenSeries = new Set();
    this.zoomRange = null; // [from, to] in milliseconds, or null for all data
    this.plot = el("div", { class: "plot", on: { pointerdown: event => this.startRangeSelection(event) } });
    this.legend = el("ul", { class: "legend" });
    this.noteElement = el("span");
    this.filterInput = el("input", {
      type: "search", "aria-label": "Filter series", placeholder: "part of a name", on: { input: () => this.draw() },
    });
    this.noteLine = el("p", { class: "tools muted", hidden: true }, this.noteElement, this.filterInput);
    const tool = (text, onClick, attributes = {}) => button(text, onClick, { class: "quiet", ...attributes });
    this.resetButton = tool("Reset zoom", () => this.setZoomRange(null), { hidden: true });
    const toolbar = el("div", { class: "tools" },
      tool("Zoom in", () => this.scaleRange(0.5)),
      tool("Zoom out", () => this.scaleRange(2)),
      tool("\u2190", () => this.pan(-0.5), { "aria-label": "Earlier" }),
      tool("\u2192", () => this.pan(0.5), { "aria-label": "Later" }),
      this.resetButton,
      tool("Export SVG", () => downloadFile("chart.svg", "image/svg+xml", exportSvg(this.plot.querySelector("svg")))),
      tool("Export CSV", () => downloadFile("chart.csv", "text/csv", this.toCsv())));
    this.element = el("figure", { hidden: true }, this.plot, this.legend, this.noteLine, toolbar);
    new ResizeObserver(() => { if (this.width !== this.plot.clientWidth) this.draw(); }).observe(this.plot);
  }

  /** Show `series`, a map from name to [[timestamp, value, label], ...], with an optional `note` below the chart. */
  show(series, { isScatter = false, note = "" } = {}) {
    this.series = [...series].map(([name, points]) => [name, sortByTime(points)]);
    this.isScatter = isScatter;
    this.note = note;
    this.element.hidden = this.series.length === 0;
    if (this.series.length) this.draw();
  }

  /** Return [name, points, CSS class] for the first series that match the filter, and update the note about them. */
  selectSeries() {
    const filterText = this.filterInput.value.toLowerCase();
    const matches = this.series
      .map(([name, points], index) => [name, points, `s${index % COLOR_COUNT} d${Math.floor(index / COLOR_COUNT) % 3}`])
      .filter(([name]) => name.toLowerCase().includes(filterText));
    this.updateNote(matches.length);
    return matches.slice(0, MAX_SERIES);
  }

  updateNote(matchCount) {
    const hasTooMany = this.series.length > MAX_SERIES;
    const hint = hasTooMany ? `${Math.min(matchCount, MAX_SERIES)} of ${this.series.length} series are shown. Filter by ` : "";
    const text = this.note + hint;
    this.filterInput.hidden = !hasTooMany;
    this.noteLine.hidden = text === "";
    setText(this.noteElement, text);
  }

  draw() {
    this.width = this.plot.clientWidth;
    if (!this.series?.length || !this.width) return;
    const selected = this.selectSeries();
    this.updateLegend(selected);
    const visible = selected.filter(([name]) => !this.hiddenSeries.has(name));
    this.dataRange = valueRange(visible.flatMap(([, points]) => [points[0], points.at(-1)]), 0);
    const { element, timeAtX } = drawChart(visible, {
      label: this.label, width: this.width, height: HEIGHT, timeRange: this.zoomRange ?? this.dataRange,
      startAtZero: this.startAtZero, isScatter: this.isScatter,
    });
    this.timeAtX = timeAtX;
    this.plot.replaceChildren(element);
  }

  /** Rebuild the legend if its series have changed. Otherwise keep its buttons, so that they keep the focus. */
  updateLegend(selected) {
    const key = selected.map(([name, , cssClass]) => name + cssClass).join("\n");
    if (key === this.legendKey) return;
    this.legendKey = key;
    const hasSeveral = selected.length > 1 || this.series.length > 1;
    const items = hasSeveral ? selected.map(([name, , cssClass]) => this.createLegendItem(name, cssClass)) : [];
    this.legend.replaceChildren(...items);
  }

  createLegendItem(name, cssClass) {
    const toggle = button("", () => {
      if (!this.hiddenSeries.delete(name)) this.hiddenSeries.add(name);
      toggle.setAttribute("aria-pressed", String(!this.hiddenSeries.has(name)));
      this.draw();
    }, { class: "entry", "aria-pressed": String(!this.hiddenSeries.has(name)) });
    toggle.append(el("span", { class: `swatch ${cssClass}`, "aria-hidden": "true" }), name);
    return el("li", {}, toggle);
  }

  setZoomRange(range) {
    this.zoomRange = range;
    this.resetButton.hidden = range === null;
    this.draw();
  }

  /** Multiply the length of the visible time range by `factor`, around its middle. */
  scaleRange(factor) {
    const [from, to] = this.zoomRange ?? this.dataRange;
    const [middle, half] = [(from + to) / 2, Math.max(1, ((to - from) / 2) * factor)];
    const coversAllData = middle - half <= this.dataRange[0] && middle + half >= this.dataRange[1];
    this.setZoomRange(coversAllData ? null : [middle - half, middle + half]);
  }

  /** Shift the visible time range by a fraction of its length. */
  pan(fraction) {
    const [from, to] = this.zoomRange ?? this.dataRange;
    this.setZoomRange([from + (to - from) * fraction, to + (to - from) * fraction]);
  }

  /** Zoom to the time range that the user drags over with the mouse. Touch is left to scroll the page. */
  startRangeSelection(event) {
    if (event.pointerType === "touch" || event.button !== 0) return;
    event.preventDefault();
    const pointerX = pointerEvent => pointerEvent.clientX - this.plot.getBoundingClientRect().left;
    const startX = pointerX(event);
    const selection = el("div", { class: "range" });
    const onMove = moveEvent => {
      const [left, right] = [startX, pointerX(moveEvent)].sort((a, b) => a - b);
      selection.style.left = `${left}px`;
      selection.style.width = `${right - left}px`;
      this.plot.append(selection);
    };
    const onRelease = upEvent => {
      removeEventListener("pointermove", onMove);
      selection.remove();
      const range = [startX, pointerX(upEvent)].sort((a, b) => a - b).map(this.timeAtX);
      if (Math.abs(pointerX(upEvent) - startX) > 5) this.setZoomRange(range);
    };
    addEventListener("pointermove", onMove);
    addEventListener("pointerup", onRelease, { once: true });
  }

  /** Return the visible points as CSV. */
  toCsv() {
    const [from, to] = this.zoomRange ?? this.dataRange;
    const lines = this.selectSeries().filter(([name]) => !this.hiddenSeries.has(name)).flatMap(([name, points]) => points
      .filter(([time]) => time >= from && time <= to)
      .map(([time, value, label]) => csvLine([label || name, new Date(time).toISOString(), value])));
    return csvLine(["series", "time", "value"]) + lines.join("");
  }
}

/** Return points in order of time, without a copy if they are sorted already. */
function sortByTime(points) {
  for (let index = 1; index < points.length; index += 1) {
    if (points[index][0] < points[index - 1][0]) return points.toSorted((a, b) => a[0] - b[0]);
  }
  return points;
}
