// A line chart of time series, drawn by uPlot, with a legend, a readout at the pointer, zoom and PNG export.

import { el, pluralize } from "../ui/dom.js";
import { formatDateTime, formatNumber } from "../ui/format.js";
import { iconButton } from "../ui/icons.js";
import { uPlot } from "../vendor/uplot.js";
import { createAxes } from "./axes.js";
import { createSwatch, onThemeChange, resolveColor } from "./colors.js";
import { Legend } from "./legend.js";
import { downloadChartAsPng } from "./png_export.js";
import { alignSeries, findExtent, findNearestPoint, formatQuantity } from "./values.js";

const MAX_READOUT_SERIES = 8;
const MAX_POINTS_WITH_DOTS = 40;
const MIN_TIME_SPAN_MS = 10;
const SINGLE_TIME_MARGIN_MS = 30_000;

/** Chart whose element fills its parent, which must have a height. */
export class TimeChart {
  /**
   * @param label Accessible name.
   * @param settings With `isCompact`, the buttons appear only on hover or focus, and a single series has no legend.
   *   With `isScatter`, no lines join the points. The time axis covers at least `minSpanMs` until the user zooms.
   */
  constructor(label, { isCompact = false, startAtZero = false, unit = "", isScatter = false, minSpanMs = 0 } = {}) {
    Object.assign(this, { label, isCompact, startAtZero, unit, isScatter, minSpanMs });
    this.series = [];
    this.visibleSeries = [];
    this.zoomRange = null;
    this.plot = null;
    this.legend = new Legend(() => this.draw());
    this.readout = el("div", { class: "chart-readout", hidden: true });
    const on = { keydown: event => this.onKeyDown(event), dblclick: () => this.zoomTo(null) };
    this.plotArea = el(
      "div",
      { class: "chart-plot", role: "img", "aria-label": `${label}: no data`, tabindex: 0, on },
      this.readout,
    );
    const tools = el(
      "div",
      { class: "drawing-tools" },
      iconButton("ZoomIn", "Zoom in", () => this.moveRange(0.5, 0)),
      iconButton("ZoomOut", "Zoom out", () => this.moveRange(2, 0)),
      iconButton("Maximize", "Reset zoom", () => this.zoomTo(null)),
      iconButton(
        "Download",
        "Download PNG",
        () => this.plot && downloadChartAsPng(this.plot.ctx.canvas, this.visibleSeries),
      ),
    );
    this.element = el(
      "div",
      { class: `time-chart drawing${isCompact ? " compact" : ""}` },
      tools,
      this.plotArea,
      this.legend.element,
    );
    this.resizeObserver = new ResizeObserver(() => this.draw());
    this.resizeObserver.observe(this.plotArea);
    this.stopWatchingTheme = onThemeChange(() => this.draw());
  }

  /** Replace the data with [{ id, name, points: [[milliseconds, value], ...] }, ...]. Points may be in any order. */
  show(series) {
    this.series = series.map(({ name, id = name, points }) => ({
      id,
      name,
      points: points.filter(point => point.every(Number.isFinite)).sort((a, b) => a[0] - b[0]),
    }));
    this.legend.show(this.series);
    this.legend.element.hidden = series.length < (this.isCompact ? 2 : 1);
    this.draw();
  }

  draw() {
    this.visibleSeries = this.series
      .filter(({ id }) => !this.legend.isHidden(id))
      .map(series => ({ ...series, color: this.legend.colorOf(series.id) }));
    const points = [].concat(...this.visibleSeries.map(series => series.points));
    this.dataRange = points.length ? findExtent(points.map(([x]) => x)) : [0, 0];
    if (this.zoomRange && (this.zoomRange[1] < this.dataRange[0] || this.zoomRange[0] > this.dataRange[1]))
      this.zoomRange = null;
    this.plotArea.setAttribute("aria-label", `${this.label}: ${this.describe(points)}`);
    this.plotArea.classList.toggle("no-data", points.length === 0);
    this.element.classList.toggle("zoomed", this.zoomRange !== null);
    const { clientWidth: width, clientHeight: height } = this.plotArea;
    if (!points.length || !width || !height) {
      this.removePlot();
      return;
    }
    // The plot is reused while its colors stay the same, so that new data does not interrupt a drag.
    const colorKey = [getComputedStyle(this.element).color, ...this.visibleSeries.map(({ color }) => color)].join();
    if (colorKey !== this.colorKey) this.removePlot();
    this.colorKey = colorKey;
    const data = alignSeries(this.visibleSeries);
    if (this.plot) this.plot.setData(data);
    else this.plot = new uPlot({ width, height, ...this.createPlotOptions() }, data, this.plotArea);
    if (width !== this.plot.width || height !== this.plot.height) this.plot.setSize({ width, height });
  }

  describe(points) {
    if (!points.length) return "no data";
    const [min, max] = findExtent(points.map(([, value]) => value));
    const formatRange = range => range.map(formatDateTime).join(" to ");
    return (
      `${this.visibleSeries.length} series, ${pluralize(points.length, "point")}, ` +
      `${formatNumber(min)} to ${formatQuantity(max, this.unit)}, from ${formatRange(this.dataRange)}` +
      (this.zoomRange ? `, zoomed to ${formatRange(this.zoomRange)}` : "")
    );
  }

  createPlotOptions() {
    const maxPointsWithDots = this.isCompact ? 1 : MAX_POINTS_WITH_DOTS;
    const hasDots = (_, index) => this.isScatter || this.visibleSeries[index - 1]?.points.length <= maxPointsWithDots;
    const series = this.visibleSeries
      .map(({ color }) => resolveColor(color))
      .map(stroke => ({
        stroke,
        width: 1.5,
        spanGaps: true,
        points: { show: hasDots, size: this.isScatter ? 6 : 4, fill: stroke },
        ...(this.isScatter && { paths: () => null }),
      }));
    const findValueRange = (_, min, max) => {
      if (!min && !max) return [0, 1];
      return uPlot.rangeNum(this.startAtZero ? Math.min(0, min) : min, max, 0.1, true);
    };
    return {
      ms: 1,
      series: [{}, ...series],
      axes: createAxes(this.unit),
      padding: [10, 26, 0, 0],
      legend: { show: false },
      scales: { x: { range: () => this.visibleRange() }, y: { range: findValueRange } },
      cursor: { points: { show: false }, drag: { setScale: false, dist: 5 }, bind: { dblclick: () => null } },
      hooks: { setCursor: [plot => this.showReadout(plot)], setSelect: [plot => this.zoomToSelection(plot)] },
    };
  }

  visibleRange() {
    const [start, end] = this.dataRange;
    if (this.zoomRange) return this.zoomRange;
    if (end - start < this.minSpanMs) return [end - this.minSpanMs, end];
    return end - start < MIN_TIME_SPAN_MS ? [start - SINGLE_TIME_MARGIN_MS, end + SINGLE_TIME_MARGIN_MS] : [start, end];
  }

  zoomTo(range) {
    if (range && range[1] - range[0] < MIN_TIME_SPAN_MS) return;
    this.zoomRange = range;
    this.draw();
  }

  zoomToSelection(plot) {
    const { left, width } = plot.select;
    plot.setSelect({ width: 0, height: 0 }, false);
    if (width > 0) this.zoomTo([plot.posToVal(left, "x"), plot.posToVal(left + width, "x")]);
  }

  /** Scale the visible range by `factor` and shift it by a fraction of its length, without leaving the data. */
  moveRange(factor, shift) {
    const [[start, end], [first, last]] = [this.visibleRange(), this.dataRange];
    const span = (end - start) * factor;
    const newStart = Math.max(first, Math.min(last - span, (start + end - span) / 2 + shift * span));
    this.zoomTo(span >= last - first ? null : [newStart, newStart + span]);
  }

  onKeyDown(event) {
    const move = { ArrowLeft: [1, -0.25], ArrowRight: [1, 0.25], "+": [0.5, 0], "-": [2, 0] }[event.key];
    if (!move || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    this.moveRange(...move);
  }

  /** Show the point nearest to the pointer, and the nearest other series that have a point at the same time. */
  showReadout(plot) {
    const { left, top } = plot.cursor;
    const distanceTo = ({ point: [x, y] }) => Math.hypot(plot.valToPos(x, "x") - left, plot.valToPos(y, "y") - top);
    const candidates =
      left < 0
        ? []
        : this.visibleSeries
            .filter(({ points }) => points.length)
            .map(series => ({
              ...series,
              point: findNearestPoint(series.points, plot.posToVal(left, "x"), plot.posToVal(top, "y")),
            }))
            .sort((a, b) => distanceTo(a) - distanceTo(b));
    this.readout.hidden = candidates.length === 0;
    if (this.readout.hidden) return;
    const [nearest] = candidates;
    const maxEntries = Math.max(1, Math.min(MAX_READOUT_SERIES, Math.floor(plot.height / 18) - 2));
    const entries = candidates.filter(({ point }) => point[0] === nearest.point[0]).slice(0, maxEntries);
    this.readout.replaceChildren(
      el("div", { class: "muted" }, formatDateTime(nearest.point[0])),
      ...entries
        .sort((a, b) => b.point[1] - a.point[1])
        .map(entry =>
          el(
            "div",
            { class: entry === nearest && "nearest" },
            createSwatch(entry.color),
            el("span", { class: "name" }, entry.name),
            formatQuantity(entry.point[1], this.unit),
          ),
        ),
    );
    const x = plot.over.offsetLeft + left;
    const { offsetWidth, offsetHeight, style } = this.readout;
    style.left = `${x + 12 + offsetWidth < plot.width ? x + 12 : Math.max(0, x - 12 - offsetWidth)}px`;
    style.top = `${Math.max(0, Math.min(top + 20, plot.height - offsetHeight))}px`;
  }

  removePlot() {
    this.plot?.destroy();
    this.plot = null;
    this.readout.hidden = true;
  }

  destroy() {
    this.resizeObserver.disconnect();
    this.stopWatchingTheme();
    this.removePlot();
    this.element.remove();
  }
}
