// The chart of a history, or a table if its values are texts that a chart cannot show.

import { DrawingView } from "../charts/drawing_view.js";
import { patchChildren } from "../charts/patch.js";
import { nameRows } from "../charts/row_names.js";
import { TimeChart } from "../charts/time_chart.js";
import { MIXED_QUANTITIES_NOTE, decideFormat, describeProblems, isLimitVariable } from "../charts/value_format.js";
import { rowKey } from "../rdf/terms.js";
import { el, pluralize } from "../ui/dom.js";
import { formatDateTime } from "../ui/format.js";
import { labeledButton } from "../ui/icons.js";
import { planHistory } from "./history_model.js";
import { describeLastReading } from "./recency.js";

const MAX_TABLE_ROWS = 100;
const MAX_DESCRIBED_PERIODS = 2;

/** Base class for views of a HistoryResults. A subclass implements `redraw`. */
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

  /** Take the limits of the series from the rows of a tile's key query. */
  setLimitRows(rows) {
    this.limitRows = rows;
    this.redraw();
  }

  /** Return the format for each series of the excerpt, by the series' rows. */
  decideFormats(seriesRows) {
    const { history, units } = this.history.excerpt;
    const { key, key_columns: columns } = history;
    const allUnits = seriesRows.flatMap(row => units.listUnits(row, this.options.unit));
    return seriesRows.map(row => {
      const terms = { ...row, ...Object.fromEntries(key.map((name, index) => [name, row[columns[index]]])) };
      // The row of a group has its labels in place of a key. A label can be unbound.
      const groupColumns = this.history.selection.combine && this.history.excerpt.labelColumns;
      const rows = this.limitRows.filter(limitRow => {
        const names = groupColumns || Object.keys(limitRow).filter(name => terms[name] && !isLimitVariable(name));
        return rowKey(limitRow, names) === rowKey(terms, names);
      });
      const [unit, otherUnit] = units.listUnits(row, this.options.unit);
      return decideFormat(this.options, otherUnit ? "" : unit, { rows, keyColumns: key, allUnits });
    });
  }

  /** Return the unit that all series have, or "". */
  findSharedUnit(series) {
    const units = new Set(series.map(({ format }) => format.unit));
    return units.size === 1 ? [...units][0] : "";
  }

  /** Return the note for series on one axis whose units differ or may differ, or "". */
  describeAxis(series) {
    const names = [...new Set(series.map(({ format }) => format.unit))].filter(Boolean).sort();
    if (names.length > 1) return `Different units share this axis: ${names.join(", ")}.`;
    const isUnknown = series.some(({ format }) => !format.unit);
    return isUnknown && this.history.excerpt.units.hasSeveralQuantities ? MIXED_QUANTITIES_NOTE : "";
  }

  /** Return the name of one of some series for a legend, with its unit if the series do not share one. */
  appendOwnUnit(name, { unit }, series) {
    return unit && !this.findSharedUnit(series) ? `${name} (${unit})` : name;
  }

  /** Draw again, as a ResultsDisplay does. */
  refresh() {
    this.redraw();
  }

  destroy() {
    this.resizeObserver.disconnect();
    super.destroy();
  }
}

/** View of a HistoryResults, which it tells how wide the chart is and where the user zooms. It fills its parent. */
export class HistoryDisplay extends HistoryDrawing {
  /** @param settings A tile's `options`, and `onDraw`, which is called with a summary such as "12 values". */
  constructor(history, label, { options = {}, onDraw = () => {} }) {
    super(history, label, options);
    this.onDraw = onDraw;
    const onZoom = zoomRange => {
      history.zoomTo(zoomRange);
      this.redraw();
    };
    this.chart = new TimeChart(label, { isCompact: true, onZoom });
    this.table = el("table", { "aria-label": label });
    this.tableArea = el("div", { class: "wide", role: "group", "aria-label": label, tabindex: 0 }, this.table);
    this.resetButton = labeledButton("Maximize", "Reset zoom", () => onZoom(null), { class: "quiet", hidden: true });
    this.body.append(this.chart.element, this.tableArea, this.resetButton);
    this.redraw();
  }

  redraw() {
    const { excerpt, timeRange, zoomRange } = this.history;
    if (!excerpt || !timeRange) return this.drawNothing(excerpt);
    const period = zoomRange ?? timeRange;
    const plan = planHistory(excerpt, period, this.textOf);
    const names = nameRows(
      plan.series.map(({ row }) => row),
      { keys: excerpt.history.key_columns },
      this.textOf,
    );
    const formats = this.decideFormats(plan.series.map(({ row }) => row));
    const series = plan.series
      .map((item, index) => ({ ...item, format: formats[index] }))
      .map((item, index, all) => ({ ...item, name: this.appendOwnUnit(names[index].name, item.format, all) }));
    const overlaps = ([start, end]) => start < period[1] && end > period[0];
    // The axis of a whole history starts at its first point, so it may not show a missing period.
    const missingPeriods = excerpt.missingPeriods.filter(missing => excerpt.spanMs === Infinity || overlaps(missing));
    const { omittedPeriod, interval, silentSince } = excerpt;
    const isCut = omittedPeriod !== null && overlaps(omittedPeriod);
    this.showTable(Boolean(plan.isTable));
    if (plan.isTable) this.drawTable(series);
    else this.drawChart(series, plan.levels, isCut ? [...missingPeriods, omittedPeriod] : missingPeriods);
    this.element.classList.toggle("silent", silentSince !== null);
    this.showNotes(
      silentSince !== null && describeLastReading(silentSince),
      describeMissingPeriods(missingPeriods),
      !plan.isTable && !plan.levels && this.describeAxis(series),
      describeProblems(formats),
      excerpt.hasMoreKeys && `Showing the first ${pluralize(series.length, "key")}.`,
      describeOmittedTerms(excerpt),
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
    this.showNotes(describeMissingPeriods(excerpt?.missingPeriods ?? []), describeOmittedTerms(excerpt));
    this.onDraw("");
  }

  drawChart(series, levels, shadedPeriods) {
    const {
      excerpt: { latestTime },
      timeRange,
      zoomRange,
    } = this.history;
    const hasOnlyOlderPoints = Number.isFinite(latestTime) && latestTime < timeRange[0];
    const hint = hasOnlyOlderPoints ? ` The history ends at ${formatDateTime(latestTime)}.` : "";
    this.chart.unit = levels ? "" : this.findSharedUnit(series);
    this.chart.zoomRange = zoomRange;
    this.chart.show(series, { timeRange, levels, shadedPeriods, emptyText: `No values in this period.${hint}` });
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

  destroy() {
    this.chart.destroy();
    super.destroy();
  }
}

/** Return the note on the periods that the broker lacks, which is empty if there are none. */
export function describeMissingPeriods(periods) {
  const texts = periods.slice(0, MAX_DESCRIBED_PERIODS).map(([start, end]) => {
    if (start === -Infinity) return end === Infinity ? "of any time" : `before ${formatDateTime(end)}`;
    return end === Infinity
      ? `since ${formatDateTime(start)}`
      : `from ${formatDateTime(start)} to ${formatDateTime(end)}`;
  });
  if (periods.length > texts.length) texts.push(`in ${pluralize(periods.length - texts.length, "more period")}`);
  return texts.length ? `This broker lacks the values ${texts.join(", and ")}.` : "";
}

function describeOmittedTerms(excerpt) {
  const count = excerpt?.omittedTermCount;
  return count && `Not requested: ${pluralize(count, "more key")}, for which the URL has no room.`;
}
