// What a tile shows: the live results of a query, the chart of a history, or aggregates of a history. All kinds
// of content have:
//
// - `results` and `display`: the model and its view.
// - `select(selection)`: follow the dashboard's selection (see bindings.js). It loads only if the tile is affected.
// - `state`, `error` and `isEmpty`, which change before `onChange()` is called.
// - `toCsv()`: return the `text` of a file, and whether that `isWhole`, or a promise of those.
// - `restart()` and `stop()`.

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
import { bindQuery } from "./bindings.js";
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
    return { text: resultsToCsv(this.results.variables, this.results.rows()), isWhole: !this.results.warning };
  }
}

/**
 * Base class for content from a history. A subclass implements `tabulate(excerpt)`.
 *
 * The broker evaluates the key query, and the page subscribes to it to notice changes, and for its limits.
 */
class HistoryContent {
  constructor(history, results, display, onChange) {
    Object.assign(this, { history, results, display, onChange, isEmpty: false });
    this.retrier = new Retrier(() => this.restart()).observe(this.results);
    this.results.addEventListener("state", onChange);
    this.keyQuery = history.keyQuery && new BoundQuery(history.keyQuery, () => this.load());
    this.keyQuery?.results.addEventListener("rows", () => {
      results.noteModelChange();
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
      this.isEmpty = changes.queryColumns.length > 0 && this.keyQuery.results.bag.size === 0;
      const selection = this.isEmpty ? null : JSON.stringify(changes);
      if (selection !== this.loadedSelection) {
        this.loadedSelection = selection;
        if (selection) this.results.select(changes);
        else this.results.stop();
      }
    }
    this.onChange();
  }

  readKeySelection() {
    const { sparql, results } = this.keyQuery ?? {};
    const queryColumns = results?.variables.filter(name => !isLimitVariable(name)) ?? [];
    // A column of the query takes the place of the checked terms of that key.
    const keys = Object.fromEntries(Object.entries(this.history.keys).filter(([name]) => !queryColumns.includes(name)));
    return { keys, queryColumns, keysSparql: omitLimitColumns(sparql, results?.variables ?? []) };
  }

  /** Serialize all keys in the chosen period. A last column has the series' unit, if any series has one. */
  async toCsv() {
    const [start, end] = this.results.period;
    const excerpt = await this.results.loadAllKeys();
    const { history, labelColumns, omittedPeriod, missingPeriods, hasMoreKeys } = excerpt;
    const overlaps = period => period && period[1] > start && period[0] <= end;
    const { valueHeadings, listRecords } = this.tabulate(excerpt);
    const allSeries = this.display.describeSeries(excerpt.listSeries(this.display.options.unit), excerpt);
    const keyHeadings = labelColumns.map(column => history.key[history.key_columns.indexOf(column)] ?? column);
    const hasUnits = allSeries.some(({ format }) => format.unit) && !keyHeadings.includes("unit");
    const writeLine = (cells, unit) => csvLine(hasUnits ? [...cells, unit] : cells);
    const lines = allSeries.flatMap(series => {
      const labels = labelColumns.map(column => plainValue(series.row[column]));
      return listRecords(series)
        .filter(({ period }) => overlaps(period))
        .map(({ period, values }) => writeLine([formatIsoTime(period[0]), ...labels, ...values], series.format.unit));
    });
    const lacksSeries = hasMoreKeys || allSeries.some(({ mixedUnits }) => mixedUnits);
    return {
      text: writeLine(["time", ...keyHeadings, ...valueHeadings], "unit") + lines.join(""),
      isWhole: !lacksSeries && ![omittedPeriod, ...missingPeriods].some(overlaps) && !this.results.warning,
    };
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

/** The points of a history's keys. */
class PointsContent extends HistoryContent {
  constructor({ title, history, options }, onChange) {
    const results = new HistoryResults(history);
    super(history, results, new HistoryDisplay(results, title, { options }), onChange);
  }

  /** Describe the columns of a file. A long period has the mean, minimum and maximum of each interval. */
  tabulate({ interval }) {
    const listRecords = ({ points, isAggregated }) =>
      points.map(({ time, term, value, min = value, max = value, count }) => ({
        period: [time, time + (isAggregated ? interval.ms : 1)],
        values: [term ? plainValue(term) : (value ?? ""), ...(interval ? [min ?? "", max ?? "", count] : [])],
      }));
    return { valueHeadings: interval ? ["mean", "min", "max", "count"] : ["value"], listRecords };
  }
}

/** Aggregates of a history. */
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
  }

  /** Describe the columns of a file, which has the totals if the whole range is one interval. */
  tabulate({ aggregate, hasTotals }) {
    const listRecords = ({ points, total }) =>
      (hasTotals ? [total].filter(Boolean) : points).map(({ time, end, value, readingCount, isPartial }) => ({
        period: [time, end],
        values: [value ?? "", readingCount, isPartial || ""], // "false" would say that the interval is complete
      }));
    return { valueHeadings: [aggregate, "readings", "incomplete"], listRecords };
  }
}
