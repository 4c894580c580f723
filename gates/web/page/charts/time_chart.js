// Lines or bars of time series, drawn by uPlot, with a legend, a readout at the pointer, zoom and PNG export.

import { el, pluralize } from "../ui/dom.js";
import { formatDateTime, formatNumber } from "../ui/format.js";
import { iconButton } from "../ui/icons.js";
import { uPlot } from "../vendor/uplot.js";
import { YEAR_TICKS, createAxes, createBarTicks } from "./axes.js";
import { createSwatch, fadeColor, onThemeChange, resolveColor } from "./colors.js";
import { createLaneAxis, drawLanes, findState, listStates } from "./lanes.js";
import { Legend } from "./legend.js";
import {
  buildBars,
  buildPaths,
  drawExcess,
  drawLimitLabels,
  drawLimits,
  drawPartialBars,
  drawPartialLine,
  layOutLimitLabels,
  shadePeriods,
  splitAtGaps,
} from "./paths.js";
import { downloadChartAsPng } from "./png_export.js";
import { collectLimits } from "./series_limits.js";
import { alignSeries, findExtent, findNearestPoint, findValueExtent } from "./values.js";
import { createZoomTools } from "./viewport.js";

const MAX_READOUT_SERIES = 8;
const MAX_POINTS_WITH_DOTS = 40;
// For each unit of time: the shortest axis, the axis on each side of a single time, and the text for a time.
const MILLISECONDS = { minSpan: 10, margin: 30_000, format: formatDateTime };
const YEARS = { minSpan: 1, margin: 1, format: year => String(Math.round(year)) };
const BAND_OPACITY_PERCENT = 35;
const HATCH_OPACITY_PERCENT = 60;
const buildPlainPaths = uPlot.paths.linear(); // much faster than `buildPaths` for more points than pixels

const isGap = ([, value]) => value === null;

const isolatePoints = points => points.flatMap(point => [point, point, [point[0], null]]);

/** Return the points of a series that are partial, or those that are not, with gaps in place of the others. */
const selectPoints = ({ pointsAndGaps, partialTimes }, arePartial) =>
  pointsAndGaps.map(point => (partialTimes.has(point[0]) === arePartial ? point : [point[0], null]));

/** Chart whose element fills its parent, which must have a height. */
export class TimeChart {
  /**
   * @param label Accessible name.
   * @param settings With `isCompact`, the buttons appear only on hover or focus, and a single series has no legend
   *   unless `namesLoneSeries` is set. With `isScatter`, no lines join the points. The time axis covers at least `minSpanMs` until the user zooms.
   *   `onZoom` is called with the [start, end] to which the user zooms, or with null. With `hasYears`, all times
   *   are numbers of years instead of milliseconds.
   */
  constructor(label, settings = {}) {
    const { isCompact = false, startAtZero = false, isScatter = false, minSpanMs = 0, onZoom } = settings;
    Object.assign(this, { label, isCompact, startAtZero, isScatter, minSpanMs, onZoom });
    this.timeUnit = settings.hasYears ? YEARS : MILLISECONDS;
    this.namesLoneSeries = settings.namesLoneSeries ?? !isCompact;
    this.series = [];
    this.details = {};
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
    const tools = createZoomTools(
      factor => this.moveRange(1 / factor, 0),
      () => this.zoomTo(null),
    );
    tools.append(
      iconButton(
        "Download",
        "Download PNG",
        () => this.plot && downloadChartAsPng(this.plot.ctx.canvas, this.listLegendEntries()),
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

  /**
   * Replace the data with [{ id, name, format, points, isStepped }, ...]. Points may be in any order.
   *
   * A point is [milliseconds, value], or [milliseconds, mean, min, max]. The value null interrupts the line. With
   * `isStepped`, a value holds until the next point. A series can also have `partialTimes`, the set of the times whose
   * points are drawn as incomplete, and `describeTime`, which returns the readout's heading for the time of a point. Its
   * `format` is a ValueFormat with its limits and unit. If the series share no unit, the legend names that of each.
   *
   * @param details All are optional. `timeRange` is the [start, end] of the time axis, if the points are only those of
   *   the visible part. `levels` are the texts for the values 0, 1, 2..., with which several series each get a lane.
   *   `shadedPeriods`, each [start, end], are hatched. `emptyText` is shown if there are no points. With `barEnds`, a
   *   map from each point's time to the end of its interval, the points are drawn as bars. `barAxis` then has all
   *   `intervals` of the axis, each [start, end], and `label`, which returns the { name, context } for a start. With
   *   `barWidth`, each point is instead a bar of that length of time, centered on the point.
   */
  show(series, details = {}) {
    this.details = details;
    const units = new Set(series.filter(({ points }) => points.length > 0).map(({ format }) => format.unit));
    this.unit = units.size === 1 && !details.levels ? [...units][0] : "";
    this.series = series.map(({ name, points, ...settings }) => ({
      id: name,
      name: units.size > 1 && settings.format.unit ? `${name} (${settings.format.unit})` : name,
      isStepped: false,
      partialTimes: new Set(),
      describeTime: this.timeUnit.format,
      ...settings,
      points: points
        .filter(point => Number.isFinite(point[0]) && (isGap(point) || point.every(Number.isFinite)))
        .sort((a, b) => a[0] - b[0]),
    }));
    this.states = details.levels && series.length > 1 ? listStates(details.levels) : null; // if there are lanes
    this.legend.show(
      this.states ?? this.series.map(({ id, name, points }) => ({ id, name, isEmpty: points.every(isGap) })),
    );
    this.legend.element.hidden = series.length < (this.namesLoneSeries ? 1 : 2);
    this.draw();
  }

  get hasBars() {
    return Boolean(this.details.barEnds ?? this.details.barWidth);
  }

  /** Return the { id, name, color } of each series that is drawn, or with lanes of each such state. */
  listLegendEntries() {
    return (this.states ?? this.series)
      .filter(({ id }) => !this.legend.isHidden(id))
      .map(entry => ({ ...entry, color: this.legend.colorOf(entry.id) }));
  }

  draw() {
    const { timeRange, levels, emptyText = "No data" } = this.details;
    const legendEntries = this.listLegendEntries();
    this.visibleSeries = (this.states ? this.series : legendEntries).map(series => ({
      ...series,
      points: series.points.filter(point => !isGap(point)),
      pointsAndGaps: series.points,
      limits: levels ? [] : series.format.limits,
    }));
    this.visibleLimits = collectLimits(this.visibleSeries);
    const points = [].concat(...this.visibleSeries.map(series => series.points));
    this.dataRange = timeRange ?? (points.length ? findExtent(points.map(([x]) => x)) : [0, 0]);
    this.valueRange = findValueExtent(points);
    if (
      !timeRange &&
      this.zoomRange &&
      (this.zoomRange[1] < this.dataRange[0] || this.zoomRange[0] > this.dataRange[1])
    )
      this.zoomRange = null;
    this.plotArea.ariaLabel = `${this.label}: ${points.length ? this.describe(points) : emptyText}`;
    this.plotArea.dataset.emptyText = emptyText;
    this.plotArea.classList.toggle("no-data", points.length === 0);
    this.element.classList.toggle("zoomed", this.zoomRange !== null);
    const { clientWidth: width, clientHeight: height } = this.plotArea;
    if (!points.length || !width || !height) {
      this.removePlot();
      return;
    }
    // The plot is reused while its colors and axes stay the same, so that new data does not interrupt a drag.
    const colors = [getComputedStyle(this.element).color, ...legendEntries.map(({ color }) => color)];
    // The labels of limits stand above the plot, where they cover no value.
    this.limitLabels = layOutLimitLabels(this.visibleLimits, width);
    const { unit, hasBars, visibleSeries, limitLabels } = this;
    const styleKey = JSON.stringify([colors, unit, levels, hasBars, visibleSeries.length, limitLabels.height]);
    if (styleKey !== this.styleKey) this.removePlot();
    this.styleKey = styleKey;
    const data = alignSeries(this.visibleSeries);
    if (this.plot) this.plot.setData(data);
    else this.plot = new uPlot({ width, height, ...this.createPlotOptions() }, data, this.plotArea);
    if (width !== this.plot.width || height !== this.plot.height) this.plot.setSize({ width, height });
  }

  describe(points) {
    const [min, max] = this.valueRange;
    const values =
      this.details.levels?.join(" or ") ?? `${formatNumber(min)} to ${formatNumber(max)} ${this.unit}`.trimEnd();
    const exceededLimits = this.visibleLimits.filter(({ isExceeded }) => isExceeded);
    const partialCount = this.visibleSeries.reduce((count, { partialTimes }) => count + partialTimes.size, 0);
    const gapCount = this.visibleSeries.reduce(
      (count, { pointsAndGaps }) => count + Math.max(0, splitAtGaps(pointsAndGaps).length - 1),
      0,
    );
    const formatRange = range => range.map(this.timeUnit.format).join(" to ");
    return (
      `${this.visibleSeries.length} ${this.states ? "lanes" : "series"}, ${pluralize(points.length, "point")}, ` +
      `${values}, from ${formatRange(this.dataRange)}` +
      (this.zoomRange ? `, zoomed to ${formatRange(this.zoomRange)}` : "") +
      (gapCount && !this.hasBars ? `, with ${pluralize(gapCount, "gap")}` : "") +
      (partialCount ? `. Incomplete: ${pluralize(partialCount, "point")}` : "") +
      exceededLimits.map(({ text }) => `. ${text} at times`).join("")
    );
  }

  createPlotOptions() {
    const maxPointsWithDots = this.isCompact ? 1 : MAX_POINTS_WITH_DOTS;
    const { hasBars } = this;
    const hasDots = (_, index) =>
      !hasBars && (this.isScatter || this.visibleSeries[index - 1]?.points.length <= maxPointsWithDots);
    // Without a dot at its latest value, a line that has only just begun is hard to see.
    const selectDots = (plot, index, hasAllDots) => {
      const lastIndex = plot.data[index].findLastIndex(value => value !== null);
      return hasAllDots || hasBars || lastIndex < 0 ? null : [lastIndex];
    };
    const series = this.visibleSeries.map(({ color }) => {
      if (this.states) return { paths: () => null, points: { show: false } };
      const [stroke, bandColor] = [color, fadeColor(color, BAND_OPACITY_PERCENT)].map(resolveColor);
      return {
        stroke,
        fill: hasBars ? stroke : (_, index) => (this.visibleSeries[index - 1].points[0]?.length > 2 ? bandColor : null),
        width: 1.5,
        spanGaps: true,
        points: { show: hasDots, filter: selectDots, size: this.isScatter || this.isCompact ? 6 : 4, fill: stroke },
        paths: (...args) => this.buildSeriesPaths(...args),
      };
    });
    const shadeColor = resolveColor(fadeColor("var(--edge)", HATCH_OPACITY_PERCENT));
    const backgroundColor = resolveColor("var(--page)");
    const findValueRange = (_, ...visibleRange) => {
      const { timeRange, levels } = this.details;
      if (levels) return [-0.5, (this.states ? this.visibleSeries : levels).length - 0.5];
      const [low, high] = timeRange ? this.valueRange : visibleRange;
      // The axis includes a limit only if that does not flatten the lines.
      const isNear = value => Math.max(low - value, value - high) <= high - low;
      const [min, max] = findExtent([low, high, ...this.visibleLimits.map(({ value }) => value).filter(isNear)]);
      if (!min && !max) return [0, 1];
      return uPlot.rangeNum(this.startAtZero ? Math.min(0, min) : min, hasBars ? Math.max(0, max) : max, 0.1, true);
    };
    const [timeAxis, valueAxis] = createAxes(this.unit, this.details.levels, this.chooseTimeTicks());
    const laneAxis = this.states && createLaneAxis(() => this.visibleSeries);
    const drawnStates =
      this.states && this.listLegendEntries().map(state => ({ ...state, color: resolveColor(state.color) }));
    return {
      ms: 1,
      series: [{}, ...series],
      axes: [timeAxis, { ...valueAxis, ...laneAxis }],
      padding: [10 + this.limitLabels.height, 26, 0, 0],
      legend: { show: false },
      scales: {
        x: { time: this.timeUnit === MILLISECONDS, range: () => this.visibleRange() },
        y: { range: findValueRange, dir: this.states ? -1 : 1 },
      },
      cursor: { points: { show: false }, drag: { setScale: false, dist: 5 }, bind: { dblclick: () => null } },
      hooks: {
        drawAxes: [plot => this.details.shadedPeriods && shadePeriods(plot, this.details.shadedPeriods, shadeColor)],
        draw: [
          plot => drawnStates && drawLanes(plot, this.visibleSeries, drawnStates),
          plot => this.drawPartialPoints(plot, backgroundColor),
          plot => this.drawVisibleLimits(plot),
        ],
        setCursor: [plot => this.showReadout(plot)],
        setSelect: [plot => this.zoomToSelection(plot)],
      },
    };
  }

  chooseTimeTicks() {
    if (this.timeUnit === YEARS) return YEAR_TICKS;
    return this.details.barEnds ? createBarTicks(() => this.details.barAxis) : {};
  }

  buildSeriesPaths(plot, index, ...indexRange) {
    if (this.isScatter) return null;
    const series = this.visibleSeries[index - 1];
    const { isStepped, partialTimes } = series;
    const pointsAndGaps = partialTimes.size ? selectPoints(series, false) : series.pointsAndGaps;
    if (this.hasBars) return this.buildSeriesBars(plot, pointsAndGaps, index - 1);
    const isPlain = !isStepped && pointsAndGaps.every(point => point.length === 2 && !isGap(point));
    return isPlain ? buildPlainPaths(plot, index, ...indexRange) : buildPaths(plot, pointsAndGaps, isStepped);
  }

  buildSeriesBars(plot, pointsAndGaps, seriesIndex) {
    const points = pointsAndGaps.filter(point => !isGap(point));
    const { barEnds, barWidth } = this.details;
    const findInterval = time => (barEnds ? [time, barEnds.get(time)] : [time - barWidth / 2, time + barWidth / 2]);
    return buildBars(plot, points, findInterval, seriesIndex, this.visibleSeries.length);
  }

  /** Draw the limits. An area would seem to apply to all series, so a series is highlighted beyond its own limit. */
  drawVisibleLimits(plot) {
    for (const limit of this.visibleLimits.filter(({ isExceeded }) => isExceeded)) {
      for (const series of limit.owners ?? []) {
        const { pointsAndGaps, isStepped } = series;
        const index = this.visibleSeries.indexOf(series);
        const path = this.hasBars
          ? this.buildSeriesBars(plot, pointsAndGaps, index).fill
          : buildPaths(plot, this.isScatter ? isolatePoints(series.points) : pointsAndGaps, isStepped).stroke;
        drawExcess(plot, path, limit, resolveColor(limit.color), this.hasBars);
      }
    }
    const limits = this.visibleLimits.map(limit => ({
      ...limit,
      color: resolveColor(limit.owners?.[0].color ?? limit.color),
    }));
    drawLimits(plot, limits);
    drawLimitLabels(plot, limits, this.limitLabels.positions);
  }

  drawPartialPoints(plot, backgroundColor) {
    for (const [index, series] of this.visibleSeries.entries()) {
      if (series.partialTimes.size === 0) continue;
      const [points, color] = [selectPoints(series, true), resolveColor(series.color)];
      if (this.hasBars) drawPartialBars(plot, this.buildSeriesBars(plot, points, index), color);
      else drawPartialLine(plot, points, color, backgroundColor);
    }
  }

  /** Return the range of the data, with room for centered bars. */
  fullRange() {
    const margin = (this.details.barWidth ?? 0) / 2;
    return [this.dataRange[0] - margin, this.dataRange[1] + margin];
  }

  visibleRange() {
    const [start, end] = this.fullRange();
    const { minSpan, margin } = this.timeUnit;
    if (this.zoomRange) return this.zoomRange;
    if (end - start < this.minSpanMs) return [end - this.minSpanMs, end];
    return end - start < minSpan ? [start - margin, end + margin] : [start, end];
  }

  zoomTo(range) {
    if (range && range[1] - range[0] < this.timeUnit.minSpan) return;
    if (range === this.zoomRange) return;
    this.zoomRange = range;
    this.draw();
    this.onZoom?.(range);
  }

  zoomToSelection(plot) {
    const { left, width } = plot.select;
    plot.setSelect({ width: 0, height: 0 }, false);
    if (width > 0) this.zoomTo([plot.posToVal(left, "x"), plot.posToVal(left + width, "x")]);
  }

  /** Scale the visible range by `factor` and shift it by a fraction of its length, without leaving the data. */
  moveRange(factor, shift) {
    const [[start, end], [first, last]] = [this.visibleRange(), this.fullRange()];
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

  showReadout(plot) {
    const { left, top } = plot.cursor;
    const lines = left < 0 ? [] : this.states ? this.renderState(plot) : this.renderNearestPoints(plot);
    this.readout.hidden = lines.length === 0;
    if (this.readout.hidden) return;
    this.readout.replaceChildren(...lines);
    const x = plot.over.offsetLeft + left;
    const { offsetWidth, offsetHeight, style } = this.readout;
    style.left = `${x + 12 + offsetWidth < plot.width ? x + 12 : Math.max(0, x - 12 - offsetWidth)}px`;
    style.top = `${Math.max(0, Math.min(top + 20, plot.height - offsetHeight))}px`;
  }

  /** Render the state at the pointer, and since when it has held. */
  renderState(plot) {
    const lane = this.visibleSeries[Math.round(plot.posToVal(plot.cursor.top, "y"))];
    const [time, level] = (lane && findState(lane.pointsAndGaps, plot.posToVal(plot.cursor.left, "x"))) ?? [];
    if (time === undefined) return [];
    const { id, name } = this.states[level];
    return [
      el("div", { class: "muted" }, `Since ${lane.describeTime(time)}`),
      el(
        "div",
        { class: "nearest" },
        createSwatch(this.legend.colorOf(id)),
        el("span", { class: "name" }, lane.name),
        name,
      ),
    ];
  }

  /** Render the point nearest to the pointer, and the nearest other series that have a point at the same time. */
  renderNearestPoints(plot) {
    const { left, top } = plot.cursor;
    const pointerTime = plot.posToVal(left, "x");
    const bar = [...(this.details.barEnds ?? [])].find(([start, end]) => start <= pointerTime && pointerTime < end);
    const time = bar?.[0] ?? pointerTime;
    const distanceTo = ({ point: [x, y] }) =>
      Math.hypot(plot.valToPos(x, "x") - plot.valToPos(time, "x"), plot.valToPos(y, "y") - top);
    const candidates = this.visibleSeries
      .filter(({ points }) => points.length)
      .map(series => ({
        ...series,
        point: findNearestPoint(series.points, time, plot.posToVal(top, "y")),
      }))
      .sort((a, b) => distanceTo(a) - distanceTo(b));
    if (candidates.length === 0) return [];
    const [nearest] = candidates;
    const maxEntries = Math.max(1, Math.min(MAX_READOUT_SERIES, Math.floor(plot.height / 18) - 2));
    const entries = candidates.filter(({ point }) => point[0] === nearest.point[0]).slice(0, maxEntries);
    return [
      el("div", { class: "muted" }, nearest.describeTime(nearest.point[0])),
      ...entries
        .sort((a, b) => b.point[1] - a.point[1])
        .map(entry =>
          el(
            "div",
            { class: entry === nearest && "nearest" },
            createSwatch(entry.color),
            el("span", { class: "name" }, entry.name),
            this.renderPoint(entry),
          ),
        ),
    ];
  }

  renderPoint({ point: [, value, min, max], format }) {
    const range = min < max && ` (${format.formatNumber(min)} to ${format.formatNumber(max)})`;
    return this.details.levels?.[value] ?? el("span", {}, format.render(value), range);
  }

  removePlot() {
    this.plot?.destroy();
    this.plot = null;
    this.readout.hidden = true;
  }

  destroy() {
    this.resizeObserver.disconnect();
    this.legend.destroy();
    this.stopWatchingTheme();
    this.removePlot();
    this.element.remove();
  }
}
