// One aggregate of a history for each interval, of single keys or of groups that a query forms. The broker computes it.

import { parseTime, toParameter } from "../api/histories.js";
import { findExtent } from "../charts/values.js";
import { rowKey, termToNumber } from "../rdf/terms.js";
import { formatNumber } from "../ui/format.js";
import { AGGREGATES, HELD_AGGREGATES, METER_AGGREGATES, WHOLE_RANGE } from "./aggregates.js";
import { CALENDAR_INTERVALS, findIntervalEnd } from "./calendar_intervals.js";
import { READING_COUNT, fetchCountedRows } from "./counted_rows.js";
import { markCoverage } from "./coverage.js";
import { IntervalReader, MAX_REREAD_DELAY_MS, deleteFrom } from "./interval_reader.js";
import { Pacer } from "./pacer.js";
import { summarizeRecency } from "./recency.js";
import { BAD_REQUEST, MAX_GROWTH, SeriesSet, countKeys, loadInLocalZone, sortPoints } from "./series_set.js";
import { MINUTE_MS } from "./time_ranges.js";

const MAX_INTERVALS = 10_000;
const CLOCK_CHANGE_MS = 3_600_000; // by which a day can be longer than usual
const NUMBER_INTERVALS = 90; // at most, in the range of a number, whose meaning must not depend on its width
const MIN_SPACING_SHARE = 0.9; // hourly readings that come a little late still get hourly intervals
const METER_MAX_HOLD = "1ms"; // if a meter's last reading held, the unknown use after it would be 0
const MIN_ROUNDED_SPAN_MS = 60 * MINUTE_MS;

/** Counterpart of an Excerpt for a tile that chooses its aggregate, interval or grouping. */
export class Aggregation extends SeriesSet {
  /**
   * @param selection Also has a tile's optional `aggregate`, `every`, `combine` and `closed`.
   *   A chart sets `intervalPixels`, the least width of an automatic interval.
   */
  constructor(history, selection, period) {
    super(history, selection, period);
    // Keys report at different times, so a combination of plain means would lack those that were silent.
    this.aggregate = selection.aggregate ?? (history.time && !selection.combine ? "mean" : "weighted_mean");
    this.isMeter = METER_AGGREGATES.includes(this.aggregate);
    this.isFilled = !history.time || this.isMeter || HELD_AGGREGATES.includes(this.aggregate);
    // The last value of a whole range would include keys that were removed long before its end.
    this.hasTotals = selection.every === WHOLE_RANGE && this.aggregate !== "last";
    this.maxCount = selection.intervalPixels ? period.pixels / selection.intervalPixels : NUMBER_INTERVALS;
    this.pacer = new Pacer();
    this.totalsById = new Map(); // the aggregate of the whole range, for each series
  }

  get title() {
    return AGGREGATES.get(this.aggregate);
  }

  get missingPeriods() {
    return this.reader.missingPeriods;
  }

  /** Whether a whole history has become too long for the interval that was chosen for it. */
  get isOutgrown() {
    const isAutomatic = this.spanMs === Infinity && this.selection.every !== this.interval.duration;
    return isAutomatic && this.countIntervals() > MAX_GROWTH * Math.max(this.maxCount, this.initialCount);
  }

  /**
   * Return { id, row, points, total, silence } for each series, where `silence` is a result of `summarizeRecency`.
   *
   * The points are results of `markCoverage`, in rising time. With `hasTotals`, `total` is one for the whole range.
   * A group whose keys are in different units has no values. It has those units in `mixedUnits`.
   *
   * @param tileUnit The unit of the keys for which the data states none.
   */
  listSeries(tileUnit) {
    const keysById = Map.groupBy(this.recency.keys, ({ row }) => rowKey(row, this.labelColumns));
    return this.allSeries.map(({ id, row, pointsByTime }) => {
      const keys = keysById.get(id) ?? [];
      const units = this.units.listUnits(row, tileUnit);
      if (units.length > 1) return { id, row, silence: summarizeRecency(keys), points: [], mixedUnits: units };
      const points = markCoverage(sortPoints(pointsByTime), keys, this);
      const [total] = this.totalsById.has(id) ? markCoverage([this.totalsById.get(id)], keys, this) : [];
      // A total lacks what any of its intervals lacks, except for the present one, whose readings may still come.
      for (const { time, lostKeyCount } of total ? points.filter(({ end }) => end <= Date.now()) : [])
        if (time >= total.time && lostKeyCount > total.lostKeyCount)
          Object.assign(total, { lostKeyCount, isPartial: true });
      return { id, row, silence: summarizeRecency(keys), total, points };
    });
  }

  /** Return the [start, end] that the intervals cover, or null if there are none. */
  findTimeExtent() {
    const times = this.allSeries.flatMap(({ pointsByTime }) => [...pointsByTime.keys()]);
    const [first, last] = findExtent(times);
    return times.length ? [first, Math.max(last, Math.min(Date.now(), findIntervalEnd(last, this.interval)))] : null;
  }

  /** Return the part of a period that was loaded. After the user zooms out, the rest has too many of these intervals. */
  clipToLoaded([start, end]) {
    return [Math.max(start, this.bounds[0]), Math.min(end, this.bounds[1])];
  }

  /** Fetch what has changed, and return whether there is anything. */
  async update(signal) {
    // The reader returns a change only once, so it is kept in case the next requests fail.
    const change = (this.pendingChange ??= await this.reader.update(signal));
    // The unit and the start of a new key must be known before its values are shown.
    const hasCheckedKeys = await this.updateKeys(change?.rows ?? [], signal);
    await this.recency.loadFirstTimes(this.bounds[0] - this.interval.ms, signal);
    if (change) {
      for (const { pointsByTime } of this.seriesById.values()) deleteFrom(pointsByTime, change.start);
      this.addRows(change.rows);
      Object.assign(this, { pendingChange: null, hasOldTotals: true });
    }
    return (await this.pacer.run(() => this.updateTotals(signal))) || Boolean(change) || hasCheckedKeys;
  }

  /** Fetch the totals if they may have changed, and return whether they may have. */
  async updateTotals(signal) {
    const isSliding = !this.fixedPeriod && this.spanMs !== Infinity;
    const hasMoved = isSliding && Math.abs(Date.now() - this.totalsReadAt) >= MAX_REREAD_DELAY_MS;
    const needsTotals = this.hasTotals && (this.hasOldTotals || hasMoved);
    if (needsTotals) await this.loadTotals(signal);
    this.hasOldTotals = false;
    return needsTotals;
  }

  async load(signal) {
    const { history, selection, aggregate, isFilled } = this;
    await this.selectKeys(signal);
    this.parameters = {
      ...this.keyParameters,
      aggregates: aggregate,
      fill: isFilled ? "previous" : null,
      max_hold: this.isMeter && history.time ? METER_MAX_HOLD : null,
      combine: selection.combine,
      closed: selection.closed,
      restarts: selection.restarts?.toString(),
    };
    this.interval = this.chooseInterval();
    await this.loadRows(this.bounds, signal);
    await this.recency.loadFirstTimes(this.bounds[0] - this.interval.ms, signal);
    if (this.hasTotals) await this.loadTotals(signal);
  }

  chooseInterval() {
    const { first, last, time } = this.history;
    const isHeld = !time || HELD_AGGREGATES.includes(this.aggregate);
    const end = isHeld || !last ? Date.now() : Date.parse(last);
    const spanMs = this.spanMs === Infinity ? end - Date.parse(first) || 0 : this.spanMs;
    const interval = CALENDAR_INTERVALS.find(({ duration }) => duration === this.selection.every);
    // A value that holds is known between its readings too. Other aggregates need a reading in each interval.
    const minMs = Math.max(spanMs / this.maxCount, isHeld ? 0 : MIN_SPACING_SHARE * this.recency.spacingMs);
    if (!interval) return CALENDAR_INTERVALS.find(({ ms }) => ms >= minMs) ?? CALENDAR_INTERVALS.at(-1);
    if (spanMs / interval.ms <= MAX_INTERVALS) return interval;
    const message =
      `A tile draws at most ${formatNumber(MAX_INTERVALS)} intervals. ` +
      `Choose a shorter time range, or edit the tile for a longer interval (now: per ${interval.name}).`;
    throw Object.assign(new Error(message), { status: BAD_REQUEST });
  }

  async loadRows([start, end], signal) {
    const { history, interval } = this;
    // The intervals at the edges are loaded whole, except where a fixed period cuts them.
    const [earliest, latest] = this.limits;
    const marginMs = interval.ms + (interval.days || interval.months ? CLOCK_CHANGE_MS : 0);
    const [from, to] = [Math.max(earliest, start - marginMs), Math.min(latest, end + marginMs)].map(toParameter);
    const load = timezone => {
      const parameters = { ...this.parameters, from, to, every: interval.duration, align: "calendar", timezone };
      this.reader = new IntervalReader(history.name, parameters, interval.ms, fetchCountedRows);
      return this.reader.load(signal);
    };
    const { variables, rows } = await loadInLocalZone(load);
    this.labelColumns = variables.slice(0, variables.indexOf("time"));
    this.addRows(rows);
    this.initialCount = this.countIntervals();
  }

  /** Load the aggregate of the whole range. The intervals do not give it, because they reach beyond the range. */
  async loadTotals(signal) {
    const now = Date.now();
    // The total begins at the minute that its tile names, so that two screens agree.
    const roundingMs = this.spanMs >= MIN_ROUNDED_SPAN_MS ? now % MINUTE_MS : 0;
    const [time, end] = this.fixedPeriod ?? [now - roundingMs - this.spanMs, now];
    // The browser's clock can be behind the time of the latest reading.
    const [from, to] = [time, this.bounds[1]].map(toParameter);
    const { rows } = await fetchCountedRows(this.history.name, { ...this.parameters, from, to }, signal);
    const readTotal = row => ({ time: parseTime(row.time.value), end, ...this.readValue(row) });
    this.totalsById = new Map(rows.map(row => [rowKey(row, this.labelColumns), readTotal(row)]));
    this.totalsReadAt = now;
  }

  readValue(row) {
    return { value: termToNumber(row[this.aggregate]), keyCount: countKeys(row), readingCount: row[READING_COUNT] };
  }

  addRows(rows) {
    for (const row of rows) {
      if (this.isMeter && !row[this.aggregate]) continue; // the interval begins with the last reading
      const time = parseTime(row.time.value);
      const point = { time, end: findIntervalEnd(time, this.interval), ...this.readValue(row) };
      this.findSeries(row)?.pointsByTime.set(time, point);
    }
  }

  countIntervals() {
    const [start, end] = this.findTimeExtent() ?? [0, 0];
    return (end - start) / this.interval.ms;
  }
}
