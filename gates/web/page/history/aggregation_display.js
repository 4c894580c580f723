// The views of a history's aggregates: a chart of lines or bars, and numbers with trend lines.

import { DrawingView } from "../charts/drawing_view.js";
import { NO_VALUE, renderFigures } from "../charts/number_view.js";
import { patchChildren } from "../charts/patch.js";
import { nameRows } from "../charts/row_names.js";
import { TimeChart } from "../charts/time_chart.js";
import { renderTrendLine } from "../charts/trend_line.js";
import { ValueFormat } from "../charts/value_format.js";
import { findExtent } from "../charts/values.js";
import { el, setText } from "../ui/dom.js";
import { COMBINATIONS } from "./aggregates.js";
import { describeMissingPeriods } from "./history_display.js";
import { findPauses } from "./history_model.js";

const EMPTY_TEXT = "No values in this period.";
const MAX_ROW_DELAY_MS = 60_000; // by which the present interval may arrive late, or the clocks may differ

/** Base class for views of a HistoryResults that loads an Aggregation. A subclass implements `drawSeries`. */
class AggregationDisplay extends DrawingView {
  constructor(history, label, options) {
    super(label, { isCompact: true, options });
    Object.assign(this, { history, format: new ValueFormat(options) });
    this.element.classList.add("results-display", "history-display");
    history.addEventListener("points", () => this.redraw());
    this.resizeObserver = new ResizeObserver(
      ([{ contentRect }]) => contentRect.width && history.setWidth(contentRect.width),
    );
    this.resizeObserver.observe(this.element);
  }

  /** Draw again, as a ResultsDisplay does. */
  refresh() {
    this.redraw();
  }

  redraw() {
    const { excerpt: aggregation, timeRange, zoomRange } = this.history;
    if (!aggregation) return;
    const [start, end] = zoomRange ?? timeRange ?? [-Infinity, Infinity];
    const allSeries = aggregation.listSeries();
    const names = nameSeries(allSeries, aggregation, this.textOf);
    const series = allSeries.map(({ id, points }, index) => ({
      id,
      ...names[index],
      points: points.filter(point => point.end > start && point.time <= end),
    }));
    const missingPeriods = aggregation.missingPeriods.filter(period => period[0] < end && period[1] > start);
    this.drawSeries(series, aggregation, missingPeriods);
    this.showNotes(
      describeMissingPeriods(missingPeriods),
      aggregation.hasMoreKeys && `Showing the first ${series.length} series.`,
    );
  }

  destroy() {
    this.resizeObserver.disconnect();
    super.destroy();
  }
}

/** Chart with a line for each series, or with bars if the option `type` is "bar". */
export class AggregationChart extends AggregationDisplay {
  constructor(history, label, options) {
    super(history, label, options);
    const { unit, limits } = this.format;
    const onZoom = zoomRange => {
      history.zoomTo(zoomRange);
      this.redraw();
    };
    this.hasBars = options.type === "bar";
    this.chart = new TimeChart(label, { isCompact: true, startAtZero: this.hasBars, unit, limits, onZoom });
    this.caption = el("p", { class: "history-caption" });
    this.body.append(this.caption, this.chart.element);
  }

  drawSeries(series, aggregation, shadedPeriods) {
    const { timeRange, zoomRange } = this.history;
    const intervals = series.flatMap(({ points }) => points);
    const barEnds = this.hasBars ? new Map(intervals.map(({ time, end }) => [time, end])) : null;
    // The axis has room for the whole of each bar, and for the point of an interval that began before the range.
    const times = [...(timeRange ?? []), ...intervals.map(({ time }) => time), ...(barEnds?.values() ?? [])];
    const loneName = series.length === 1 && series[0].name; // one series has no legend
    setText(this.caption, [loneName, describeAggregation(aggregation)].filter(Boolean).join(" · "));
    this.chart.zoomRange = zoomRange;
    this.chart.show(
      series.map(({ id, name, points }) => ({
        id,
        name: name || this.label,
        points: toLine(points, aggregation.isFilled),
      })),
      { timeRange: timeRange && findExtent(times), shadedPeriods, barEnds, emptyText: EMPTY_TEXT },
    );
  }

  destroy() {
    this.chart.destroy();
    super.destroy();
  }
}

/** The number of the last interval for each series, with a small line of all intervals. */
export class TrendNumbers extends AggregationDisplay {
  constructor(history, label, options) {
    super(history, label, options);
    this.enableScrolling();
  }

  drawSeries(series, aggregation) {
    const { format, history } = this;
    const caption = aggregation.aggregate === "last" ? "" : aggregation.description;
    const figures = series.map(({ name, iri, points }) => {
      // Filled intervals end before the range does only if the value was removed.
      const presentTime = Math.min(Date.now(), history.timeRange?.[1]);
      const isRemoved = aggregation.isFilled && points.at(-1)?.end < presentTime - MAX_ROW_DELAY_MS;
      const number = isRemoved ? null : (points.at(-1)?.value ?? null);
      return {
        ...(series.length > 1 ? { name, iri } : { name: caption }),
        text: number === null ? NO_VALUE : format.formatNumber(number),
        unit: number === null ? "" : format.unit,
        limit: format.findExceededLimit(number),
        trend: renderTrendLine(toLine(points, aggregation.isFilled), history.timeRange, format),
      };
    });
    patchChildren(this.body, [
      ...(series.length > 1 && caption ? [el("p", { class: "history-caption" }, caption)] : []),
      renderFigures(figures, format.limits.length > 0, EMPTY_TEXT),
    ]);
  }
}

/** Return { name, iri } for each series. The name is empty if all keys are combined into one series. */
function nameSeries(series, { labelColumns }, textOf) {
  const rows = series.map(({ row }) => row);
  const names = nameRows(rows, { keys: labelColumns }, textOf);
  return names.map(({ name, iri }) => ({ name: name || (labelColumns.length ? "(none)" : ""), iri }));
}

/** Return a caption such as "Mean per hour, sum for each area". */
function describeAggregation({ description, labelColumns, selection: { combine } }) {
  if (!combine) return description;
  const scope = labelColumns.length ? `for each ${labelColumns.join(" and ")}` : "of all series";
  return `${description}, ${COMBINATIONS.get(combine).toLowerCase()} ${scope}`;
}

/** Convert intervals to the points of a TimeChart, with a gap where no value held, or after an unusual pause. */
function toLine(intervals, isFilled) {
  const points = intervals.map(({ time, value }) => [time, value]);
  const isBeforeGap = ({ time, end }, index) => intervals[index + 1]?.time > end + (end - time) / 2;
  const gapTimes = isFilled ? intervals.filter(isBeforeGap).map(({ end }) => end) : findPauses(points);
  return [...points, ...gapTimes.map(time => [time, null])].sort((a, b) => a[0] - b[0]);
}
