// What a tile shows: the live results of a query, the chart of a history, or aggregates of a history. All kinds
// of content have:
//
// - `results` and `display`: the model and its view.
// - `select(selection)`: follow the dashboard's selection (see bindings.js). It loads only if the tile is affected.
// - `state`, `error` and `isEmpty`, which change before `onChange()` is called.
// - `toCsv()`, `restart()` and `stop()`.

import { isLimitVariable } from "../charts/value_format.js";
import { WHOLE_RANGE, isAggregating } from "../history/aggregates.js";
import { Aggregation } from "../history/aggregation.js";
import { AggregationChart, TotalBars, TrendNumbers } from "../history/aggregation_display.js";
import { HistoryDisplay } from "../history/history_display.js";
import { HistoryResults } from "../history/history_results.js";
import { omitLimitColumns } from "../history/key_selection.js";
import { plainValue, serializeTerm } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { ResultsDisplay } from "../results/results_display.js";
import { csvLine, resultsToCsv } from "../ui/download.js";
import { formatIsoTime } from "../ui/format.js";
import { bindQuery, isNameable } from "./bindings.js";
import { Retrier } from "./retrier.js";
import { createRowAction } from "./row_action.js";

const UNUSED_KEY = "<urn:triplewire:empty-list>"; // selects nothing, for a variable without a value
const INTERVAL_PIXELS = { line: 3, bar: 16 }; // the least width of an interval that the page chooses

/** Create the content for a tile's definition. */
export function createContent(definition, onChange) {
  if (!definition.history) return new QueryContent(definition, onChange);
  return new (isAggregating(definition) ? AggregationContent : PointsContent)(definition, onChange);
}

/** Live query with the dashboard's selection bound in it. */
class BoundQuery {
  constructor(template, onChange) {
    Object.assign(this, { template, onChange, sparql: undefined, bindingError: "" });
    this.results = new QueryResults();
    this.retrier = new Retrier(() => this.restart()).observe(this.results);
    this.results.addEventListener("state", onChange);
  }

  get error() {
    return this.bindingError || this.results.error;
  }

  /** A state of QueryResults, or "waiting" while a variable that the query needs has no value. */
  get state() {
    if (this.bindingError) return "failed";
    return this.sparql ? this.results.state : "waiting";
  }

  select(selection) {
    this.selection = selection;
    const { sparql: previousSparql, bindingError: previousError } = this;
    try {
      Object.assign(this, { sparql: bindQuery(this.template, selection), bindingError: "" });
    } catch (error) {
      Object.assign(this, { sparql: null, bindingError: error.message });
    }
    if (this.sparql !== previousSparql || this.bindingError !== previousError) this.restart();
  }

  restart() {
    this.stop(); // if the new query failed, the rows of the old selection would stay live
    if (this.sparql) this.results.run(this.sparql, { isLive: true });
    else this.onChange();
  }

  stop() {
    this.retrier.cancel();
    this.results.stop();
  }
}

class QueryContent extends BoundQuery {
  constructor(definition, onChange) {
    const { title, sparql, view, options, action } = definition;
    super(sparql, onChange);
    const rowAction = action && createRowAction(definition, this.results, () => this.selection);
    this.display = new ResultsDisplay(this.results, title, { isCompact: true, rowAction });
    this.display.setView(view, options);
  }

  get hasData() {
    return this.results.hasResults;
  }

  toCsv() {
    return resultsToCsv(this.results.variables, this.results.rows());
  }
}

/** Base class for content from a history. A subclass implements `readKeySelection()` and `toCsv()`. */
class HistoryContent {
  constructor(history, results, display, onChange) {
    Object.assign(this, { history, results, display, onChange, isEmpty: false });
    this.retrier = new Retrier(() => this.restart()).observe(this.results);
    this.results.addEventListener("state", onChange);
    this.keyQuery = history.keyQuery && new BoundQuery(history.keyQuery, () => this.load());
    this.keyQuery?.results.addEventListener("rows", () => {
      this.load();
      if (this.keyQuery.results.variables.some(isLimitVariable)) display.setLimitRows(this.keyQuery.results.rows());
    });
  }

  get error() {
    return this.keyQuery?.error || this.results.error;
  }

  get state() {
    const keyState = this.keyQuery?.state ?? "live";
    if (keyState !== "live" || this.isEmpty) return keyState;
    return this.loadedSelection ? this.results.state : "waiting";
  }

  get hasData() {
    return this.results.excerpt !== null && !this.isEmpty;
  }

  select(selection) {
    this.selection = selection;
    this.keyQuery?.select(selection);
    this.load();
  }

  /** Load the history if its range or its keys have changed. */
  load() {
    if (this.isStopped) return;
    if (!this.keyQuery || this.keyQuery.state === "live") {
      const { range, terms } = this.selection;
      const variables = [...terms]
        .filter(([, term]) => term !== null)
        .map(([name, term]) => [name, [term ? serializeTerm(term) : UNUSED_KEY]]);
      const changes = {
        range: range ?? this.history.range,
        ...this.readKeySelection(),
        defaultKeys: Object.fromEntries(variables),
      };
      // Without terms, a history would give all its keys.
      const selection = this.isEmpty ? null : JSON.stringify(changes);
      if (selection !== this.loadedSelection) {
        this.loadedSelection = selection;
        if (selection) this.results.select(changes);
        else this.results.stop();
      }
    }
    this.onChange();
  }

  /** Serialize the `lines` of each series. A last column has the series' unit, if any series has one. */
  serializeSeries(headings, allSeries) {
    const formats = this.display.decideFormats(allSeries.map(({ row }) => row));
    const hasUnits = formats.some(({ unit }) => unit) && !headings.includes("unit");
    const append = (line, cell) => (hasUnits ? [...line, cell] : line);
    const lines = allSeries.flatMap((series, index) => series.lines.map(line => append(line, formats[index].unit)));
    return [append(headings, "unit"), ...lines].map(csvLine).join("");
  }

  restart() {
    this.loadedSelection = null;
    if (this.keyQuery) this.keyQuery.restart();
    else this.load();
  }

  stop() {
    this.isStopped = true;
    this.keyQuery?.stop();
    this.results.stop();
    this.retrier.cancel();
  }
}

/** The points of a history's keys. The page evaluates the key query, and requests its terms. */
class PointsContent extends HistoryContent {
  constructor({ title, history, options }, onChange) {
    const results = new HistoryResults(history);
    super(history, results, new HistoryDisplay(results, title, { options }), onChange);
  }

  readKeySelection() {
    return { keys: { ...this.history.keys, ...this.readQueriedKeys() } };
  }

  /** Return the terms in each column of the key query, and note whether there are none. */
  readQueriedKeys() {
    if (!this.keyQuery) return {};
    const rows = this.keyQuery.results.rows();
    const variables = this.keyQuery.results.variables.filter(name => !isLimitVariable(name));
    const columns = variables.map(name => {
      const terms = rows.map(row => row[name]).filter(isNameable);
      return [name, [...new Set(terms.map(serializeTerm))].sort()];
    });
    this.isEmpty = columns.some(([, terms]) => terms.length === 0);
    return Object.fromEntries(columns);
  }

  /** Serialize the points in the visible period. A long period has the mean, minimum and maximum of each interval. */
  toCsv() {
    const { excerpt, zoomRange, timeRange } = this.results;
    const { history, interval } = excerpt;
    const [start, end] = zoomRange ?? timeRange ?? [];
    const allSeries = excerpt.listSeries().map(({ row, points, isAggregated }) => ({
      row,
      lines: points
        .filter(({ time }) => time + (isAggregated ? interval.ms : 0) >= start && time <= end)
        .map(({ time, term, value, min = value, max = value, count }) => [
          formatIsoTime(time),
          ...history.key_columns.map(column => plainValue(row[column])),
          term ? plainValue(term) : (value ?? ""),
          ...(interval ? [min ?? "", max ?? "", count] : []),
        ]),
    }));
    const valueColumns = interval ? ["mean", "min", "max", "count"] : ["value"];
    return this.serializeSeries(["time", ...history.key, ...valueColumns], allSeries);
  }
}

/** Aggregates of a history. The broker evaluates the key query, and the page subscribes to it to notice changes. */
class AggregationContent extends HistoryContent {
  constructor({ title, history, view, options }, onChange) {
    const isNumber = view === "number";
    const chartClass = history.every === WHOLE_RANGE ? TotalBars : AggregationChart;
    const displayClass = isNumber ? TrendNumbers : chartClass;
    const intervalPixels = options.type === "bar" ? INTERVAL_PIXELS.bar : INTERVAL_PIXELS.line;
    const selection = {
      ...history,
      aggregate: history.aggregate ?? (isNumber ? "last" : null),
      ...(displayClass === AggregationChart && { intervalPixels }),
    };
    const results = new HistoryResults(selection, Aggregation);
    super(history, results, new displayClass(results, title, options), onChange);
    this.keyQuery?.results.addEventListener("rows", () => results.noteModelChange());
  }

  readKeySelection() {
    if (!this.keyQuery) return {};
    // As in a tile of points, a column of the query takes the place of the checked terms of that key.
    const { sparql, results } = this.keyQuery;
    const keys = Object.entries(this.history.keys).filter(([name]) => !results.variables.includes(name));
    return { keys: Object.fromEntries(keys), keysSparql: omitLimitColumns(sparql, results.variables) };
  }

  /** Serialize the intervals in the visible period, or the totals if the whole range is one interval. */
  toCsv() {
    const { excerpt: aggregation, zoomRange, timeRange } = this.results;
    const { history, labelColumns, aggregate } = aggregation;
    const [start, end] = zoomRange ?? timeRange ?? [];
    const allSeries = aggregation.listSeries(this.display.options.unit).map(({ row, points, total }) => ({
      row,
      lines: (aggregation.hasTotals ? [total].filter(Boolean) : points)
        .filter(point => point.end > start && point.time <= end)
        .map(({ time, value }) => [
          formatIsoTime(time),
          ...labelColumns.map(column => plainValue(row[column])),
          value ?? "",
        ]),
    }));
    const headings = labelColumns.map(column => history.key[history.key_columns.indexOf(column)] ?? column);
    return this.serializeSeries(["time", ...headings, aggregate], allSeries);
  }
}
