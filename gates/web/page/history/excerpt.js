// The part of a history that one chart needs: for each key, about as many points as the chart has pixels.
//
// Loading asks for aggregates first, because their counts say how many points there are. For the keys that have few,
// such as a setpoint beside a temperature, it then asks for the points themselves. Values that are not numbers have no
// aggregates, so of those it loads the latest.
//
// An update repeats these requests with the cursors of their responses. The broker then sends exactly what it has
// recorded since. Points are stored by their time, so a recomputed interval or a corrected reading replaces the old.
//
// A history without a time column records only changes. Its mean is therefore weighted by how long each value held, and
// an interval without a change has a row too. An IntervalReader updates these aggregates.

import { fetchHistoryRows, parseTime, toParameter } from "../api/histories.js";
import { findExtent } from "../charts/values.js";
import { termToNumber } from "../rdf/terms.js";
import { IntervalReader, deleteFrom } from "./interval_reader.js";
import { checkKeyVariables, nameKeys } from "./key_selection.js";
import { MAX_GROWTH, SeriesSet, loadInLocalZone, sortPoints } from "./series_set.js";
import { DAY_MS, chooseInterval } from "./time_ranges.js";

const STATE_AGGREGATES = { aggregates: "count,min,max,weighted_mean", fill: "previous" };

/** Points or aggregates of some keys of a history, in one period. */
export class Excerpt extends SeriesSet {
  constructor(history, selection, period) {
    super(history, selection, period);
    checkKeyVariables(history, selection.queryColumns ?? []); // the broker would take a misspelled key for a label
    const [from, to] = period.bounds.map(toParameter);
    this.parameters = { from, to }; // and those that select the keys
    this.liveRequests = []; // each is { parameters, cursor }
    this.reader = null; // of the aggregates, if the history has no time column
    this.interval = null; // of the aggregates, or null if no series is aggregated
    this.omittedPeriod = null; // the [start, end] in which there are too many values that are not numbers
    this.missingPeriods = [];
  }

  /** Whether the excerpt has become too large for its chart. */
  get isOutgrown() {
    return this.measureLongestSeries() > MAX_GROWTH * Math.max(this.pixels, this.initialLength);
  }

  /**
   * Return { id, row, isAggregated, points } for each key, with the points in rising time.
   *
   * A point is { time, count, value, term }, and an aggregate { time, count, value, min, max }, where `value` is the
   * mean. `value` is null if there is no number, and `count` is 0 for a removed value.
   */
  listSeries() {
    return this.allSeries.map(({ pointsByTime, ...series }) => ({ ...series, points: sortPoints(pointsByTime) }));
  }

  /** Return the [start, end] that the points and the omitted period cover, or null if there are no points. */
  findTimeExtent() {
    const times = this.allSeries.flatMap(({ pointsByTime, isAggregated }) => {
      const [start, end] = findExtent([...pointsByTime.keys()]);
      return pointsByTime.size ? [start, end + (isAggregated ? this.interval.ms : 0)] : [];
    });
    return times.length ? findExtent([...times, ...(this.omittedPeriod ?? [])]) : null;
  }

  /** Fetch what the broker has recorded since the last responses, and return whether that may have changed the excerpt. */
  async update(signal) {
    const previousPeriods = this.missingPeriods.join();
    let rows = [];
    for (const request of this.liveRequests)
      rows = rows.concat(await this.follow(request, { after: request.cursor }, signal));
    const change = await this.reader?.update(signal);
    if (change) {
      for (const series of this.allSeries) if (series.isAggregated) deleteFrom(series.pointsByTime, change.start);
      this.missingPeriods = this.reader.missingPeriods;
      this.addRows(change.rows, true);
    }
    const hasCheckedKeys = await this.updateKeys(rows.concat(change?.rows ?? []), signal);
    return Boolean(change) || rows.length > 0 || hasCheckedKeys || this.missingPeriods.join() !== previousPeriods;
  }

  async load(signal) {
    const rows = await this.selectKeys(signal);
    for (const row of rows) this.findSeries(row);
    [, this.latestTime] = findExtent(rows.map(({ time }) => parseTime(time.value))); // also outside the period
    Object.assign(this.parameters, this.keyParameters);
    await this.loadAggregates(signal);
    await this.loadPoints(signal);
    this.initialLength = this.measureLongestSeries();
  }

  /** Load aggregates of all series. The span of a whole history is a guess at first, which the aggregates correct. */
  async loadAggregates(signal) {
    const isWholeHistory = this.spanMs === Infinity;
    // Filled intervals reach to the broker's present, which is later than the browser's if its clock is behind.
    const guessedEnd = this.history.time ? this.latestTime : Date.now() + DAY_MS;
    const guessedSpanMs = guessedEnd - Date.parse(this.history.first) || 0;
    let interval = chooseInterval(isWholeHistory ? guessedSpanMs : this.spanMs, this.pixels);
    do {
      await this.replaceAggregates(interval, signal);
      if (!isWholeHistory || this.allSeries.every(series => this.hasFewValues(series))) return;
      const [start, end] = this.findTimeExtent();
      interval = chooseInterval(end - start, this.pixels);
    } while (interval.ms < this.interval.ms);
  }

  async replaceAggregates(interval, signal) {
    this.interval = interval;
    for (const series of this.allSeries) Object.assign(series, { isAggregated: true, pointsByTime: new Map() });
    const load = timezone => this.requestAggregates({ ...this.parameters, every: interval.duration, timezone }, signal);
    await (interval.ms >= DAY_MS ? loadInLocalZone(load) : load(null));
  }

  async requestAggregates(parameters, signal) {
    if (this.history.time) {
      this.liveRequests = [{ parameters }];
      await this.follow(this.liveRequests[0], {}, signal);
    } else {
      this.reader = new IntervalReader(this.history.name, { ...parameters, ...STATE_AGGREGATES }, this.interval.ms);
      const { rows, missingPeriods } = await this.reader.load(signal);
      this.missingPeriods = missingPeriods;
      this.addRows(rows, true);
    }
  }

  /** Replace the aggregates by the points themselves, for each series that has few values or no numbers. */
  async loadPoints(signal) {
    const [startTime] = this.findTimeExtent() ?? [];
    const plainSeries = this.allSeries.filter(series => this.hasFewValues(series) || !hasNumbers(series));
    const plainRows = plainSeries.map(({ row }) => row);
    const request = { parameters: { ...this.parameters } };
    if (plainSeries.length === this.seriesById.size)
      Object.assign(this, { interval: null, reader: null, liveRequests: [] });
    else if (plainSeries.length) Object.assign(request.parameters, nameKeys(this.history, plainRows));
    else return;
    for (const series of plainSeries) Object.assign(series, { isAggregated: false, pointsByTime: new Map() });
    this.liveRequests.push(request);
    const maxCount = 2 * (this.pixels + 1); // more than any series with few values has, counting its removals
    await this.follow(request, { last: maxCount }, signal);
    const fullSeries = this.listSeries().filter(({ points }) => points.length === maxCount);
    if (fullSeries.length && !this.interval) {
      const endTime = Math.max(...fullSeries.map(({ points }) => points[0].time));
      this.omittedPeriod = [startTime ?? endTime, endTime];
    } else if (this.parameters.from && !this.history.time) {
      // Without a time column, a value holds until the next one. So the value at the start is that of an earlier point.
      const parameters = { ...request.parameters, from: null, to: null, at: this.parameters.from };
      this.addRows((await fetchHistoryRows(this.history.name, parameters, signal)).rows, false);
    }
  }

  /** Send one of `liveRequests`, store its rows and its cursor, and return the rows. */
  async follow(request, extraParameters, signal) {
    const parameters = { ...request.parameters, ...extraParameters };
    const { rows, cursor, missingPeriods } = await fetchHistoryRows(this.history.name, parameters, signal);
    request.cursor = cursor;
    this.missingPeriods = missingPeriods;
    this.addRows(rows, "every" in parameters);
    return rows;
  }

  addRows(rows, areAggregates) {
    for (const row of rows) {
      const series = this.findSeries(row, { isAggregated: this.interval !== null });
      if (series?.isAggregated !== areAggregates) continue;
      const point = areAggregates ? readAggregate(row) : readPoint(row);
      series.pointsByTime.set(point.time, point);
      if (!areAggregates || point.count > 0) this.latestTime = Math.max(this.latestTime, point.time);
    }
  }

  hasFewValues({ pointsByTime }) {
    return countValues([...pointsByTime.values()]) <= this.pixels;
  }

  measureLongestSeries() {
    return Math.max(0, ...this.allSeries.map(({ pointsByTime }) => pointsByTime.size));
  }
}

/** Return how many recorded values some points or aggregates stand for. */
export const countValues = points => points.reduce((sum, { count }) => sum + count, 0);

const hasNumbers = ({ pointsByTime }) => [...pointsByTime.values()].some(({ value }) => value !== null);

const readPoint = ({ time, value }) => ({
  time: parseTime(time.value),
  count: value ? 1 : 0,
  value: termToNumber(value),
  term: value,
});

const readAggregate = ({ time, count, weighted_mean: weightedMean, mean = weightedMean, min, max }) => ({
  time: parseTime(time.value),
  count: Number(count.value),
  value: min ? termToNumber(mean) : null, // booleans have a weighted mean too, but are drawn as states
  min: termToNumber(min),
  max: termToNumber(max),
});
