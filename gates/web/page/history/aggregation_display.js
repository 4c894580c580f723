// The views of a history's aggregates: a chart of lines or bars, numbers with trend lines, and bars of totals.

import { BarChart } from "../charts/bar_chart.js";
import { findLineGaps } from "../charts/line_gaps.js";
import { renderFigures } from "../charts/number_view.js";
import { patchChildren } from "../charts/patch.js";
import { TimeChart } from "../charts/time_chart.js";
import { renderTrendLine } from "../charts/trend_line.js";
import { findExtent } from "../charts/values.js";
import { el, setText } from "../ui/dom.js";
import { formatAge } from "../ui/format.js";
import { ADDITIVE_AGGREGATES, COMBINATIONS } from "./aggregates.js";
import { describeSpan, labelInterval, listIntervals } from "./calendar_intervals.js";
import { coversInterval, describeCoverage, describeReadingCounts } from "./coverage.js";
import { HistoryDrawing } from "./history_display.js";
import { UNKNOWN_UNIT } from "./key_units.js";

const EMPTY_TEXT = "No values in this period.";
const MAX_NAMED_GROUPS = 3;
const MAX_ROW_DELAY_MS = 60_000; // by which the present interval may arrive late, or the clocks may differ

/** Base class for views of a HistoryResults that loads an Aggregation. A subclass's `drawSeries` can return a note. */
class AggregationDisplay extends HistoryDrawing {
  redraw() {
    const { excerpt: aggregation, period } = this.history;
    if (!aggregation) return;
    const [start, end] = period;
    const series = this.describeSeries(aggregation.listSeries(this.options.unit), aggregation);
    for (const item of series) item.points = item.points.filter(point => point.end > start && point.time <= end);
    const note = this.drawSeries(series, aggregation);
    this.showHistoryNotes(
      series,
      note,
      describeMixedGroups(series),
      this.chart && this.describeAxis(series.filter(({ mixedUnits }) => !mixedUnits)),
      aggregation.reader.warning && `Warning: ${aggregation.reader.warning}`,
    );
  }
}

/** Chart with a line for each series, or with bars if the option `type` is "bar". */
export class AggregationChart extends AggregationDisplay {
  constructor(history, label, options) {
    super(history, label, options);
    this.hasBars = options.type === "bar";
    this.chart = new TimeChart(label, { isCompact: true, onZoom: this.zoomTo });
    this.caption = el("p", { class: "history-caption" });
    this.body.append(this.caption, this.chart.element);
  }

  drawSeries(series, aggregation) {
    const { missingPeriods } = this;
    const { timeRange, zoomRange } = this.history;
    const { history, interval, silence, title } = aggregation;
    const intervals = series.flatMap(({ points }) => points);
    const endsByTime = new Map(intervals.map(({ time, end }) => [time, end]));
    // The axis has room for the whole of each bar, and for the point of an interval that began before the range.
    const axisRange =
      timeRange && findExtent([...timeRange, ...endsByTime.keys(), ...(this.hasBars ? endsByTime.values() : [])]);
    const loneName = series.length === 1 && series[0].name; // one series has no legend
    const partialHint =
      intervals.some(({ isPartial }) => isPartial) && (this.hasBars ? "pale:\u00a0incomplete" : "○\u00a0incomplete");
    const description = describeAggregation(`${title} per ${interval.name}`, aggregation);
    // The present interval has few readings, and would hide an outage in one that is not marked.
    const unmarkedIntervals = intervals.filter(({ isPartial }) => !isPartial);
    const counts = aggregation.aggregate !== "count" && describeReadingCounts(unmarkedIntervals, history);
    setText(this.caption, [loneName, description, partialHint, counts].filter(Boolean).join(" · "));
    this.chart.zoomRange = zoomRange;
    this.chart.startAtZero = this.hasBars || ADDITIVE_AGGREGATES.includes(aggregation.aggregate);
    this.chart.show(
      series.map(({ id, name, format, points }) => ({
        id,
        format,
        name: name || this.label,
        points: toLine(points, aggregation),
        partialTimes: new Set(points.filter(({ isPartial }) => isPartial).map(({ time }) => time)),
        describeTime: time =>
          describeCoverage(
            points.find(point => point.time === time),
            history,
          ),
      })),
      {
        timeRange: axisRange,
        shadedPeriods:
          silence.silentSince === null ? missingPeriods : [...missingPeriods, [silence.silentSince, Date.now()]],
        emptyText: describeEmptiness(series),
        ...(this.hasBars && {
          barEnds: endsByTime,
          barAxis: {
            intervals: intervals.length
              ? listIntervals(aggregation.clipToLoaded(zoomRange ?? axisRange), interval)
              : [],
            label: start => labelInterval(start, interval),
          },
        }),
      },
    );
  }
}

/** The number of the whole range or of the last interval for each series, with a small line of all intervals. */
export class TrendNumbers extends AggregationDisplay {
  constructor(history, label, options) {
    super(history, label, options);
    this.enableScrolling();
  }

  drawSeries(series, aggregation) {
    const { history } = this;
    const isPresentValue = aggregation.aggregate === "last";
    const finalPoints = series.map(item => findFinalPoint(item, aggregation, history.timeRange));
    const spans = finalPoints.map(point => (point && !isPresentValue ? describeSpan(point.span) : ""));
    const sharedSpan = new Set(spans).size === 1 && spans[0];
    const title = isPresentValue ? "" : aggregation.title;
    const isAlone = series.length === 1;
    const figures = series.map(({ name, iri, format, points, silence: { silentSince } }, index) => {
      const isOld = silentSince !== null;
      // The unfinished sum of an interval would look like a collapse.
      const trendPoints = ADDITIVE_AGGREGATES.includes(aggregation.aggregate) ? points.filter(coversInterval) : points;
      const ownDetail = isOld ? formatAge(silentSince) : !sharedSpan && spans[index];
      return {
        ...(isAlone ? { name: title, detail: sharedSpan } : { name, iri, detail: ownDetail }),
        isOld,
        format,
        value: finalPoints[index]?.value ?? null,
        trend: renderTrendLine(toLine(trendPoints, aggregation), history.timeRange, format),
      };
    });
    const caption = series.length > 1 && [title, sharedSpan].filter(Boolean).join(" · ");
    patchChildren(this.body, [
      ...(caption ? [el("p", { class: "history-caption" }, caption)] : []),
      renderFigures(figures, EMPTY_TEXT),
    ]);
    return describeLostKeys(series.filter((_, index) => finalPoints[index]?.lostKeyCount > 0));
  }
}

/** One bar for each series, with the aggregate of the whole range. */
export class TotalBars extends AggregationDisplay {
  constructor(history, label, options) {
    super(history, label, options);
    this.enableScrolling();
    this.chart = new BarChart(label, { isCompact: true });
    this.caption = el("p", { class: "history-caption" });
    this.body.append(this.caption, this.chart.element);
  }

  drawSeries(series, aggregation) {
    const bars = series
      .map(item => ({
        name: item.name || this.label,
        format: item.format,
        ...findFinalPoint(item, aggregation, this.history.timeRange),
      }))
      .filter(({ value }) => Number.isFinite(value));
    const span = bars.length ? describeSpan(findExtent(bars.flatMap(bar => bar.span))) : describeEmptiness(series);
    const description = describeAggregation(aggregation.title, aggregation);
    const counts = aggregation.aggregate !== "count" && describeReadingCounts(bars, aggregation.history);
    setText(this.caption, [description, span, counts].filter(Boolean).join(" · "));
    this.chart.show(bars);
    return describeLostKeys(bars.filter(({ lostKeyCount }) => lostKeyCount > 0));
  }
}

const describeEmptiness = series => (series.some(({ mixedUnits }) => mixedUnits) ? "The units differ." : EMPTY_TEXT);

/** Return the point that stands for a series as one number, or undefined. */
function findFinalPoint({ points, total }, { hasTotals, history }, timeRange) {
  if (hasTotals) return total;
  // Without a time column, the intervals end before the range does only if the value was removed.
  const isRemoved = !history.time && points.at(-1)?.end < Math.min(Date.now(), timeRange?.[1]) - MAX_ROW_DELAY_MS;
  return isRemoved ? undefined : points.at(-1);
}

/** Return the note on the groups that have no values because their keys are in different units, or "". */
function describeMixedGroups(series) {
  const groups = series.filter(({ mixedUnits }) => mixedUnits);
  if (groups.length === 0) return "";
  const units = [...new Set(groups.flatMap(({ mixedUnits }) => mixedUnits))];
  const advice = `Select keys with one unit${units.includes(UNKNOWN_UNIT) ? ", or state the missing one" : ""}.`;
  return `Values in ${units.join(" and ")} cannot be combined${nameGroups(groups)}. ${advice}`;
}

/** Return the note on some groups whose one number lacks readings. */
const describeLostKeys = groups => groups.length > 0 && `Incomplete${nameGroups(groups)}: some keys lack readings.`;

/** Return the end of a phrase, such as " for North, South". */
function nameGroups(groups) {
  const names =
    groups.length > MAX_NAMED_GROUPS ? `${groups.length} groups` : groups.map(({ name }) => name).join(", ");
  return names && ` for ${names}`;
}

/** Return a caption such as "Mean per hour, sum for each area". */
function describeAggregation(description, { labelColumns, selection: { combine } }) {
  if (!combine) return description;
  const scope = labelColumns.length ? `for each ${labelColumns.join(" and ")}` : "of all series";
  return `${description}, ${COMBINATIONS.get(combine).toLowerCase()} ${scope}`;
}

/** Convert intervals to the points of a TimeChart, with a gap where no value held, or after an unusual pause. */
function toLine(intervals, { interval, isFilled }) {
  const points = intervals.map(({ time, value }) => [time, value]);
  const isBeforeGap = ({ time, end }, index) => intervals[index + 1]?.time > end + (end - time) / 2;
  // Unless values hold, an interval is also empty if it is shorter than the time between a sensor's readings.
  const readings = intervals.map(({ time, keyCount, readingCount }) => ({ time, count: readingCount / keyCount }));
  const gaps = isFilled
    ? intervals.filter(isBeforeGap).map(({ end }) => [end, null])
    : findLineGaps(readings, { intervalMs: interval.ms });
  return [...points, ...gaps].sort((a, b) => a[0] - b[0]);
}
