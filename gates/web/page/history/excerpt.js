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

import { fetchHistories, fetchHistoryRows, parseTime } from "../api/histories.js";
import { findExtent } from "../charts/values.js";
import { rowKey, termToNumber } from "../rdf/terms.js";
import { LOCAL_TIME_ZONE } from "../ui/format.js";
import { IntervalReader, deleteFrom } from "./interval_reader.js";
import { MAX_KEYS, findHistory, nameKeys, toKeyParameters } from "./key_selection.js";
import { fetchKeyUnits } from "./key_units.js";
import { findSilenceLimit, findUsualSpacing } from "./recency.js";
import { DAY_MS, chooseInterval } from "./time_ranges.js";

const UNIT_CHECK_INTERVAL_MS = 60_000; // a sensor's unit can be corrected
const STATE_AGGREGATES = { aggregates: "count,min,max,weighted_mean", fill: "previous" };
const MAX_KEY_PARAMETER_BYTES = 7000; // nginx refuses a request line of more than 8 KB by default
const MAX_GROWTH = 2; // an excerpt that has grown by this factor is loaded again, with longer intervals

/** Points or aggregates of some keys of a history, in one period. */
export class Excerpt {
  /**
   * Load an excerpt. Errors are thrown as in api/broker.js.
   *
   * @param selection The history's `name`, and its keys as for `toKeyParameters`.
   * @param period `bounds` is the [start, end] to load, and `spanMs` the length of the part that is drawn on `pixels`.
   *   Both are infinite for the whole history.
   */
  static async load(selection, period, signal) {
    const history = findHistory(await fetchHistories(signal), selection.name);
    const excerpt = new Excerpt(history, period);
    await excerpt.selectKeys(toKeyParameters(history, selection), signal);
    await excerpt.loadAggregates(signal);
    await excerpt.loadPoints(signal);
    await excerpt.loadUnits(signal);
    excerpt.initialLength = excerpt.measureLongestSeries();
    return excerpt;
  }

  constructor(history, { bounds, spanMs, pixels }) {
    const [from, to] = bounds.map(time => (Number.isFinite(time) ? new Date(time).toISOString() : null));
    Object.assign(this, { history, spanMs, pixels });
    this.parameters = { from, to }; // and those that select the keys
    this.seriesById = new Map(); // each is { id, row, isAggregated, pointsByTime }, where `row` has the key's columns
    this.liveRequests = []; // each is { parameters, cursor }
    this.reader = null; // of the aggregates, if the history has no time column
    this.interval = null; // of the aggregates, or null if no series is aggregated
    this.hasMoreKeys = false;
    this.omittedTermCount = 0; // of the selected terms, because they do not fit into a URL
    this.latestTime = -Infinity; // of the keys' points, also outside the period
    this.omittedPeriod = null; // the [start, end] in which there are too many values that are not numbers
    this.missingPeriods = [];
  }

  /** Whether the excerpt has become too large for its chart. */
  get isOutgrown() {
    return this.measureLongestSeries() > MAX_GROWTH * Math.max(this.pixels, this.initialLength);
  }

  /** The time of the last reading if all keys are silent at the end of the period, or else null. See recency.js. */
  get silentSince() {
    const { history, latestTime, interval, parameters } = this;
    if (!history.time || !Number.isFinite(latestTime)) return null;
    const spacings = this.listSeries().map(({ points }) => findUsualSpacing(points.map(({ time }) => time)) ?? 0);
    const present = Math.min(Date.now(), parameters.to ? Date.parse(parameters.to) : Infinity);
    // Of a new reading in an aggregate, only the start of its interval is known.
    const limitMs = findSilenceLimit(history, Math.max(0, ...spacings)) + (interval?.ms ?? 0);
    return present - latestTime > limitMs ? latestTime : null;
  }

  get allSeries() {
    return [...this.seriesById.values()];
  }

  /**
   * Return { id, row, isAggregated, points } for each key, with the points in rising time.
   *
   * A point is { time, count, value, term }, and an aggregate { time, count, value, min, max }, where `value` is the
   * mean. `value` is null if there is no number, and `count` is 0 for a removed value.
   */
  listSeries() {
    return this.allSeries.map(({ pointsByTime, ...series }) => ({
      ...series,
      points: [...pointsByTime.values()].sort((a, b) => a.time - b.time),
    }));
  }

  /** Return the [start, end] that the points and the omitted period cover, or null if there are no points. */
  findTimeExtent() {
    const times = this.allSeries.flatMap(({ pointsByTime, isAggregated }) => {
      const [start, end] = findExtent([...pointsByTime.keys()]);
      return pointsByTime.size ? [start, end + (isAggregated ? this.interval.ms : 0)] : [];
    });
    return times.length ? findExtent([...times, ...(this.omittedPeriod ?? [])]) : null;
  }

  /** Fetch what the broker has recorded since the last responses, and return whether that changed the excerpt. */
  async update(signal) {
    const previousPeriods = this.missingPeriods.join();
    let rowCount = 0;
    for (const request of this.liveRequests) rowCount += await this.follow(request, { after: request.cursor }, signal);
    const change = await this.reader?.update(signal);
    if (change) {
      for (const series of this.allSeries) if (series.isAggregated) deleteFrom(series.pointsByTime, change.start);
      this.missingPeriods = this.reader.missingPeriods;
      this.addRows(change.rows, true);
    }
    const describeUnits = () => JSON.stringify(this.allSeries.map(({ row }) => this.units.listUnits(row)));
    const previousUnits = describeUnits();
    const hasOldUnits = Math.abs(Date.now() - this.unitsReadAt) >= UNIT_CHECK_INTERVAL_MS;
    if (hasOldUnits || this.allSeries.some(({ row }) => this.units.countKeys(row) === 0)) await this.loadUnits(signal);
    const hasOtherUnits = describeUnits() !== previousUnits;
    return Boolean(change) || rowCount > 0 || hasOtherUnits || this.missingPeriods.join() !== previousPeriods;
  }

  async loadUnits(signal) {
    const rows = this.allSeries.map(({ row }) => row);
    this.units = await fetchKeyUnits({ history: this.history, labelColumns: this.history.key_columns }, rows, signal);
    this.unitsReadAt = Date.now();
  }

  /** Find the selected keys and their latest time. If there are too many keys, select only the first. */
  async selectKeys(keyParameters, signal) {
    const { name } = this.history;
    const { parameters, omittedCount } = fitIntoUrl(keyParameters);
    const { rows, hasMore } = await fetchHistoryRows(name, { ...parameters, last: 1, limit: MAX_KEYS }, signal);
    for (const row of rows) this.findSeries(row);
    // Later requests name the keys of these series.
    while (this.seriesById.size > 1 && fitIntoUrl(this.buildKeyParameters(this.allSeries)).omittedCount > 0)
      this.seriesById.delete(this.allSeries.at(-1).id);
    this.latestTime = Math.max(...rows.map(({ time }) => parseTime(time.value)));
    this.omittedTermCount = omittedCount;
    this.hasMoreKeys = hasMore || this.seriesById.size < rows.length;
    Object.assign(this.parameters, parameters, this.hasMoreKeys && this.buildKeyParameters(this.allSeries));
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
    const timezone = interval.ms >= DAY_MS ? LOCAL_TIME_ZONE : null;
    const parameters = { ...this.parameters, every: interval.duration, timezone };
    this.interval = interval;
    for (const series of this.allSeries) Object.assign(series, { isAggregated: true, pointsByTime: new Map() });
    try {
      await this.requestAggregates(parameters, signal);
    } catch (error) {
      if (!timezone || error.status !== 400) throw error;
      await this.requestAggregates({ ...parameters, timezone: null }, signal); // the broker does not know the zone
    }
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
    const request = { parameters: { ...this.parameters } };
    if (plainSeries.length === this.seriesById.size)
      Object.assign(this, { interval: null, reader: null, liveRequests: [] });
    else if (plainSeries.length) Object.assign(request.parameters, this.buildKeyParameters(plainSeries));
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

  /** Send one of `liveRequests`, store its rows and its cursor, and return the number of rows. */
  async follow(request, extraParameters, signal) {
    const parameters = { ...request.parameters, ...extraParameters };
    const { rows, cursor, missingPeriods } = await fetchHistoryRows(this.history.name, parameters, signal);
    request.cursor = cursor;
    this.missingPeriods = missingPeriods;
    this.addRows(rows, "every" in parameters);
    return rows.length;
  }

  addRows(rows, areAggregates) {
    for (const row of rows) {
      const series = this.findSeries(row);
      if (series?.isAggregated !== areAggregates) continue;
      const point = areAggregates ? readAggregate(row) : readPoint(row);
      series.pointsByTime.set(point.time, point);
      if (!areAggregates || point.count > 0) this.latestTime = Math.max(this.latestTime, point.time);
    }
  }

  /** Return the series for a row's key. Add it if it is new, unless there are too many. */
  findSeries(row) {
    const id = rowKey(row, this.history.key_columns);
    if (!this.seriesById.has(id)) {
      if (this.seriesById.size === MAX_KEYS) this.hasMoreKeys = true;
      else this.seriesById.set(id, { id, row, isAggregated: this.interval !== null, pointsByTime: new Map() });
    }
    return this.seriesById.get(id);
  }

  buildKeyParameters(series) {
    return nameKeys(
      this.history,
      series.map(({ row }) => row),
    );
  }

  hasFewValues({ pointsByTime }) {
    return countValues([...pointsByTime.values()]) <= this.pixels;
  }

  measureLongestSeries() {
    return Math.max(0, ...this.allSeries.map(({ pointsByTime }) => pointsByTime.size));
  }
}

/**
 * Shorten lists of terms evenly until they fit into a URL. Return the `parameters` and the `omittedCount`.
 *
 * Each list keeps its first term, because an empty list selects all keys.
 */
function fitIntoUrl(termsByColumn) {
  const lists = Object.entries(termsByColumn);
  const longestLength = Math.max(0, ...lists.map(([, terms]) => terms.length));
  let length = 0;
  for (let byteCount = 0; length < longestLength; length += 1) {
    const pairs = lists.filter(([, terms]) => length < terms.length).map(([column, terms]) => [column, terms[length]]);
    byteCount += new URLSearchParams(pairs).toString().length + 1;
    if (length > 0 && byteCount > MAX_KEY_PARAMETER_BYTES) break;
  }
  return {
    parameters: Object.fromEntries(lists.map(([column, terms]) => [column, terms.slice(0, length)])),
    omittedCount: lists.reduce((sum, [, terms]) => sum + Math.max(0, terms.length - length), 0),
  };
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
