// The chart of a history, or a table if its values are texts that a chart cannot show.

import { DrawingView } from "../charts/drawing_view.js";
import { patchChildren } from "../charts/patch.js";
import { nameRows } from "../charts/row_names.js";
import { TimeChart } from "../charts/time_chart.js";
import { MIXED_QUANTITIES_NOTE, decideFormat, describeProblems, isLimitVariable } from "../charts/value_format.js";
import { rowKey } from "../rdf/terms.js";
import { el, pluralize } from "../ui/dom.js";
import { compareNames, formatAge, formatDateTime, formatNumber } from "../ui/format.js";
import { labeledButton } from "../ui/icons.js";
import { COUNTING_AGGREGATES } from "./aggregates.js";
import { nameReading } from "./coverage.js";
import { planHistory } from "./history_model.js";

const MAX_TABLE_ROWS = 100;
const MAX_DESCRIBED_PERIODS = 2;

/** Base class for views of a HistoryResults. A subclass implements `redraw`, and can have a `chart`. */
export class HistoryDrawing extends DrawingView {
  constructor(history, label, options) {
    super(label, { isCompact: true, options });
    Object.assign(this, { history, limitRows: [] });
    this.element.classList.add("results-display", "history-display");
    history.addEventListener("points", () => this.redraw());
    this.resizeObserver = new ResizeObserver(
      ([{ contentRect }]) => contentRect.width && history.setWidth(contentRect.width),
    );
    this.resizeObserver.observe(this.element);
  }

  zoomTo = zoomRange => {
    this.history.zoomTo(zoomRange);
    this.redraw();
  };

  /** Take the limits of the series from the rows of a tile's key query. */
  setLimitRows(rows) {
    this.limitRows = rows;
    this.redraw();
  }

  /** Return some series of an Excerpt or an Aggregation by name, each with its `name`, `iri` and `format`. */
  describeSeries(allSeries, { history, units, aggregate, selection, labelColumns }) {
    const { key, key_columns: columns } = history;
    const seriesRows = allSeries.map(({ row }) => row);
    const listUnits = row => units.listUnits(row, this.options.unit);
    const allUnits = [...new Set(seriesRows.flatMap(listUnits))];
    const names = nameRows(seriesRows, { keys: labelColumns }, this.textOf);
    const namedSeries = allSeries.map((series, seriesIndex) => {
      const { row } = series;
      const terms = { ...row, ...Object.fromEntries(key.map((name, index) => [name, row[columns[index]]])) };
      // The row of a group has its labels in place of a key. A label can be unbound.
      const groupColumns = selection.combine && labelColumns;
      const rows = this.limitRows.filter(limitRow => {
        const variables = groupColumns || Object.keys(limitRow).filter(name => terms[name] && !isLimitVariable(name));
        return rowKey(limitRow, variables) === rowKey(terms, variables);
      });
      const unit = COUNTING_AGGREGATES.includes(aggregate) ? null : listUnits(row).join(" or ");
      const format = decideFormat(this.options, unit, { rows, keyColumns: key, allUnits, isRate: units.isRate });
      // The name is empty if all keys are combined into one series.
      const { name, iri } = names[seriesIndex];
      return { ...series, format, iri, name: name || (labelColumns.length ? "(none)" : "") };
    });
    return namedSeries.sort((a, b) => compareNames(a.name, b.name));
  }

  /** The periods that the broker lacks in the chosen one. */
  get missingPeriods() {
    const [start, end] = this.history.period;
    return this.history.excerpt?.missingPeriods.filter(([from, to]) => from < end && to > start) ?? [];
  }

  /** Show what some results of `describeSeries` lack, and further sentences. */
  showHistoryNotes(series, ...sentences) {
    const { silence, hasMoreKeys } = this.history.excerpt;
    this.element.classList.toggle("silent", silence.silentSince !== null);
    this.showNotes(
      describeSilence(silence, this.history.isPast),
      describeMissingPeriods(this.missingPeriods),
      ...sentences,
      describeProblems(series.map(({ format }) => format)),
      hasMoreKeys && `Showing the first ${series.length} series.`,
    );
  }

  /** Return the note for series on one axis whose units differ or may differ, or "". */
  describeAxis(series) {
    const names = [...new Set(series.map(({ format }) => format.unit))].filter(Boolean).sort();
    if (names.length > 1) return `Different units share this axis: ${names.join(", ")}.`;
    const isUnknown = series.some(({ format }) => !format.unit);
    return isUnknown && this.history.excerpt.units.hasSeveralQuantities ? MIXED_QUANTITIES_NOTE : "";
  }

  /** Draw again, as a ResultsDisplay does. */
  refresh() {
    this.redraw();
  }

  destroy() {
    this.resizeObserver.disconnect();
    this.chart?.destroy();
    super.destroy();
  }
}

/** View of a HistoryResults, which it tells how wide the chart is and where the user zooms. It fills its parent. */
export class HistoryDisplay extends HistoryDrawing {
  /** @param settings A tile's `options`, and `onDraw`, which is called with a summary such as "12 values". */
  constructor(history, label, { options = {}, onDraw = () => {} }) {
    super(history, label, options);
    this.onDraw = onDraw;
    this.chart = new TimeChart(label, { isCompact: true, onZoom: this.zoomTo });
    this.table = el("table", { "aria-label": label });
    this.tableArea = el("div", { class: "wide", role: "group", "aria-label": label, tabindex: 0 }, this.table);
    this.resetButton = labeledButton("Maximize", "Reset zoom", () => this.zoomTo(null), {
      class: "quiet",
      hidden: true,
    });
    this.body.append(this.chart.element, this.tableArea, this.resetButton);
    this.redraw();
  }

  redraw() {
    const { excerpt, timeRange, zoomRange } = this.history;
    if (!excerpt || !timeRange) return this.drawNothing(excerpt);
    const period = zoomRange ?? timeRange;
    const plan = planHistory(excerpt, period, this.textOf);
    const series = this.describeSeries(plan.series, excerpt);
    const { missingPeriods } = this;
    const { omittedPeriod, interval } = excerpt;
    const isCut = omittedPeriod !== null && omittedPeriod[0] < period[1] && omittedPeriod[1] > period[0];
    this.showTable(Boolean(plan.isTable));
    if (plan.isTable) this.drawTable(series);
    else this.drawChart(series, plan.levels, isCut ? [...missingPeriods, omittedPeriod] : missingPeriods);
    this.showHistoryNotes(
      series,
      !plan.isTable && !plan.levels && this.describeAxis(series),
      plan.omittedCount && `Not drawn: ${pluralize(plan.omittedCount, "value")} without a number.`,
      plan.isTable
        ? plan.valueCount > MAX_TABLE_ROWS && `Showing the latest ${MAX_TABLE_ROWS} values.`
        : isCut &&
            `There are too many values to draw those before ${formatDateTime(omittedPeriod[1])}. Zoom in to see them.`,
    );
    const summary = `${isCut ? "The latest " : ""}${pluralize(plan.valueCount, "value")}`;
    this.onDraw(interval ? `${summary}, mean and range per ${interval.name}` : summary);
  }

  drawNothing(excerpt) {
    this.showTable(false);
    this.chart.show([], { emptyText: excerpt ? "No values are recorded yet." : "Loading…" });
    this.showNotes(describeMissingPeriods(this.missingPeriods));
    this.onDraw("");
  }

  drawChart(series, levels, shadedPeriods) {
    const { excerpt, timeRange, zoomRange } = this.history;
    const { latestTime } = excerpt;
    const hasOnlyOlderPoints = Number.isFinite(latestTime) && latestTime < timeRange[0];
    const hint = hasOnlyOlderPoints ? ` The history ends at ${formatDateTime(latestTime)}.` : "";
    this.chart.zoomRange = zoomRange;
    const lines = series.map(item => {
      const describeTime = time => {
        const { count } = item.ownPoints.find(point => point.time === time) ?? {};
        const readings = item.isAggregated && count >= 0 ? ` (${pluralize(count, nameReading(excerpt.history))})` : "";
        return formatDateTime(time) + readings;
      };
      return { ...item, describeTime };
    });
    this.chart.show(lines, { timeRange, levels, shadedPeriods, emptyText: `No values in this period.${hint}` });
  }

  drawTable(series) {
    const hasKeys = series.length > 1;
    const renderRow = (tag, time, key, value) =>
      el("tr", {}, el(tag, {}, time), hasKeys && el(tag, {}, key), el(tag, {}, value));
    const rows = series
      .flatMap(({ name, points }) => points.slice(-MAX_TABLE_ROWS).map(point => ({ ...point, name })))
      .sort((a, b) => b.time - a.time)
      .slice(0, MAX_TABLE_ROWS)
      .map(({ time, name, term }) =>
        renderRow(
          "td",
          el("time", {}, formatDateTime(time)),
          name,
          term ? this.textOf(term) : el("span", { class: "muted" }, "Removed"),
        ),
      );
    patchChildren(this.table, [el("thead", {}, renderRow("th", "Time", "Key", "Value")), el("tbody", {}, ...rows)]);
  }

  showTable(isShown) {
    this.tableArea.hidden = !isShown;
    this.chart.element.hidden = isShown;
    this.resetButton.hidden = !isShown || !this.history.zoomRange;
  }
}

/** Return the note on the periods that the broker lacks, which is empty if there are none. */
function describeMissingPeriods(periods) {
  const texts = periods.slice(0, MAX_DESCRIBED_PERIODS).map(([start, end]) => {
    if (start === -Infinity) return end === Infinity ? "of any time" : `before ${formatDateTime(end)}`;
    return end === Infinity
      ? `since ${formatDateTime(start)}`
      : `from ${formatDateTime(start)} to ${formatDateTime(end)}`;
  });
  if (periods.length > texts.length) texts.push(`in ${pluralize(periods.length - texts.length, "more period")}`);
  return texts.length ? `This broker lacks the values ${texts.join(", and ")}.` : "";
}

function describeSilence({ keyCount, silentCount, silentSince }, isPast) {
  if (silentSince !== null && isPast) return `This period has no reading after ${formatDateTime(silentSince)}.`;
  if (silentSince !== null) return `Last reading: ${formatAge(silentSince)}.`;
  const subject = isPast ? "No reading at the end of this period" : "No recent reading";
  return silentCount > 0 && `${subject} from ${formatNumber(silentCount)} of ${pluralize(keyCount, "key")}.`;
}
