// One aggregate of a history for each interval, of single keys or of groups that a query forms. The broker computes it.

import { fetchHistories, fetchHistoryRows, parseTime } from "../api/histories.js";
import { findExtent } from "../charts/values.js";
import { rowKey, termToNumber } from "../rdf/terms.js";
import { formatNumber } from "../ui/format.js";
import { AGGREGATES, CALENDAR_INTERVALS, findIntervalEnd } from "./aggregates.js";
import { IntervalReader, deleteFrom } from "./interval_reader.js";
import { MAX_KEYS, findHistory, nameKeys, toKeyParameters } from "./key_selection.js";
import { LOCAL_TIME_ZONE, parsePeriod } from "./time_ranges.js";

const MAX_INTERVALS = 10_000;
const MAX_GROWTH = 2; // a whole history that has grown by this factor is loaded again, with longer intervals
const CLOCK_CHANGE_MS = 3_600_000; // by which a day can be longer than usual
const HELD_AGGREGATES = ["weighted_mean", "last"]; // for which a reading counts until the next one
const BAD_REQUEST = 400;

/** Counterpart of an Excerpt for a tile that chooses its aggregate, interval or grouping. */
export class Aggregation {
  /**
   * Load the aggregates. Errors are thrown as in api/broker.js.
   *
   * @param selection As for an Excerpt, with a tile's optional `aggregate`, `every` and `combine`. `keysSparql` is the
   *   query that selects and labels the series. Without `every`, an interval gets at least `intervalPixels`.
   * @param period As for an Excerpt.
   */
  static async load(selection, period, signal) {
    const history = findHistory(await fetchHistories(signal), selection.name);
    const aggregation = new Aggregation(history, selection, period);
    await aggregation.loadRows(await aggregation.selectKeys(signal), period.bounds, signal);
    return aggregation;
  }

  constructor(history, selection, { spanMs, pixels }) {
    Object.assign(this, { history, selection, spanMs });
    // Keys report at different times, so a combination of plain means would lack those that were silent.
    this.aggregate = selection.aggregate ?? (history.time && !selection.combine ? "mean" : "weighted_mean");
    this.isFilled = !history.time || HELD_AGGREGATES.includes(this.aggregate);
    this.maxCount = pixels / selection.intervalPixels;
    this.interval = this.chooseInterval();
    this.seriesById = new Map(); // each is { id, row, pointsByTime }, where `row` has the `labelColumns`
    this.hasMoreKeys = false;
  }

  /** The aggregate and the interval in words, such as "Sum per day". */
  get description() {
    return `${AGGREGATES.get(this.aggregate)} per ${this.interval.name}`;
  }

  get missingPeriods() {
    return this.reader.missingPeriods;
  }

  /** Whether a whole history has become too long for the interval that was chosen for it. */
  get isOutgrown() {
    const isAutomatic = this.spanMs === Infinity && !this.selection.every;
    return isAutomatic && this.countIntervals() > MAX_GROWTH * Math.max(this.maxCount, this.initialCount);
  }

  /** Return { id, row, points } for each series, with the points as { time, end, value } in rising time. */
  listSeries() {
    return [...this.seriesById.values()].map(({ pointsByTime, ...series }) => ({
      ...series,
      points: [...pointsByTime.values()].sort((a, b) => a.time - b.time),
    }));
  }

  /** Return the [start, end] that the intervals cover, or null if there are none. */
  findTimeExtent() {
    const times = [...this.seriesById.values()].flatMap(({ pointsByTime }) => [...pointsByTime.keys()]);
    const [first, last] = findExtent(times);
    return times.length ? [first, Math.max(last, Math.min(Date.now(), findIntervalEnd(last, this.interval)))] : null;
  }

  /** Fetch the intervals that have changed, and return whether there are any. */
  async update(signal) {
    const change = await this.reader.update(signal);
    if (!change) return false;
    for (const { pointsByTime } of this.seriesById.values()) deleteFrom(pointsByTime, change.start);
    this.addRows(change.rows);
    return true;
  }

  chooseInterval() {
    const { first, last } = this.history;
    const end = this.isFilled || !last ? Date.now() : Date.parse(last);
    const spanMs = this.spanMs === Infinity ? end - Date.parse(first) || 0 : this.spanMs;
    const interval = CALENDAR_INTERVALS.find(({ duration }) => duration === this.selection.every);
    if (!interval)
      return CALENDAR_INTERVALS.find(({ ms }) => spanMs / ms <= this.maxCount) ?? CALENDAR_INTERVALS.at(-1);
    if (spanMs / interval.ms <= MAX_INTERVALS) return interval;
    const message =
      `A tile draws at most ${formatNumber(MAX_INTERVALS)} intervals. ` +
      `Choose a shorter time range, or edit the tile for a longer interval (now: per ${interval.name}).`;
    throw Object.assign(new Error(message), { status: BAD_REQUEST });
  }

  /** Return the parameters that select the series. If too many would be drawn singly, select only the first. */
  async selectKeys(signal) {
    const { history, selection } = this;
    const parameters = { ...toKeyParameters(history, selection), keys: selection.keysSparql };
    if (selection.combine) return parameters;
    const { rows, hasMore } = await fetchHistoryRows(history.name, { ...parameters, last: 1, limit: MAX_KEYS }, signal);
    this.hasMoreKeys = hasMore;
    return { ...parameters, ...(hasMore && nameKeys(history, rows)) };
  }

  async loadRows(keyParameters, [start, end], signal) {
    const { history, selection, aggregate, interval } = this;
    // The intervals at the edges are loaded whole, except where a fixed period cuts them.
    const [earliest, latest] = parsePeriod(selection.range) ?? [-Infinity, Infinity];
    const marginMs = interval.ms + (interval.days || interval.months ? CLOCK_CHANGE_MS : 0);
    const [from, to] = [Math.max(earliest, start - marginMs), Math.min(latest, end + marginMs)].map(time =>
      Number.isFinite(time) ? new Date(time).toISOString() : null,
    );
    const load = timezone => {
      const intervals = { from, to, every: interval.duration, align: "calendar", timezone };
      const values = { aggregates: aggregate, fill: this.isFilled ? "previous" : null, combine: selection.combine };
      this.reader = new IntervalReader(history.name, { ...keyParameters, ...intervals, ...values }, interval.ms);
      return this.reader.load(signal);
    };
    const { variables, rows } = await load(LOCAL_TIME_ZONE).catch(error => {
      if (error.status !== BAD_REQUEST) throw error;
      return load(formatLocalOffset()); // the broker may not know the browser's name for the zone
    });
    this.labelColumns = variables.slice(0, variables.indexOf("time"));
    this.addRows(rows);
    this.initialCount = this.countIntervals();
  }

  addRows(rows) {
    for (const row of rows) {
      const id = rowKey(row, this.labelColumns);
      if (!this.seriesById.has(id)) {
        if (this.seriesById.size === MAX_KEYS) this.hasMoreKeys = true;
        else this.seriesById.set(id, { id, row, pointsByTime: new Map() });
      }
      const time = parseTime(row.time.value);
      const point = { time, end: findIntervalEnd(time, this.interval), value: termToNumber(row[this.aggregate]) };
      this.seriesById.get(id)?.pointsByTime.set(time, point);
    }
  }

  countIntervals() {
    const [start, end] = this.findTimeExtent() ?? [0, 0];
    return (end - start) / this.interval.ms;
  }
}

/** Return the browser's present offset from UTC, such as "+05:30". */
function formatLocalOffset() {
  const minutes = -new Date().getTimezoneOffset();
  return (minutes < 0 ? "-" : "+") + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
}
