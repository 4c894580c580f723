// What an Excerpt and an Aggregation share: which keys of a history they have, in which units, and which are silent.

import { fetchHistories, fetchHistoryRows } from "../api/histories.js";
import { rowKey, termToNumber } from "../rdf/terms.js";
import { LOCAL_TIME_ZONE, formatIsoTime } from "../ui/format.js";
import { MAX_KEYS, MAX_LISTED_KEYS, findHistory, nameKeys, toKeyParameters } from "./key_selection.js";
import { fetchKeyUnits } from "./key_units.js";
import { Recency, summarizeRecency } from "./recency.js";
import { parsePeriod } from "./time_ranges.js";

export const BAD_REQUEST = 400;
export const MAX_GROWTH = 2; // series that have grown by this factor are loaded again, with longer intervals

/** Base class for the series of a history in one period. A subclass implements `load`, `update` and `listSeries`. */
export class SeriesSet {
  /**
   * Load the series. Errors are thrown as in api/broker.js.
   *
   * @param selection The history's `name`, the `range`, the keys as for `toKeyParameters`, and optionally `maxKeys`.
   * @param period `bounds` is the [start, end] to load, and `spanMs` the length of the part that is drawn on `pixels`.
   *   Both are infinite for the whole history.
   */
  static async load(selection, period, signal) {
    const seriesSet = new this(findHistory(await fetchHistories(signal), selection.name), selection, period);
    await seriesSet.load(signal);
    await seriesSet.loadUnits(signal);
    return seriesSet;
  }

  constructor(history, selection, period) {
    Object.assign(this, { history, selection, ...period });
    this.maxKeys = selection.maxKeys ?? MAX_KEYS;
    this.fixedPeriod = parsePeriod(selection.range);
    this.limits = this.fixedPeriod ?? [-Infinity, Infinity];
    this.labelColumns = history.key_columns;
    this.seriesById = new Map(); // each is { id, row, pointsByTime }, where `row` has the `labelColumns`
    this.hasMoreKeys = false;
  }

  get allSeries() {
    return [...this.seriesById.values()];
  }

  /** The result of `summarizeRecency` for all keys. */
  get silence() {
    return summarizeRecency(this.recency.keys);
  }

  /** Select the keys, and return their rows. Of too many series, select the first. */
  async selectKeys(signal) {
    const { history } = this;
    const parameters = toKeyParameters(history, this.selection);
    const request = { ...parameters, last: 1, limit: this.maxKeys };
    const { rows, hasMore = false } = this.selection.combine
      ? {}
      : await fetchHistoryRows(history.name, request, signal);
    this.hasMoreKeys = hasMore;
    this.keyParameters = { ...parameters, ...(hasMore && nameKeys(history, rows)) };
    this.recency = new Recency(history, this.keyParameters, this.limits[1], this.isMeter);
    await this.recency.load(signal);
    return rows;
  }

  async loadUnits(signal) {
    const parameters = { ...this.keyParameters, last: 1, limit: MAX_LISTED_KEYS };
    const { rows } = await fetchHistoryRows(this.history.name, parameters, signal);
    this.units = await fetchKeyUnits(this, rows, signal);
  }

  /** Fetch the units and the last times of the keys, if time has passed or new rows call for it. Return whether it did. */
  async updateKeys(newRows, signal) {
    const isDue = this.recency.isDue || newRows.some(row => countKeys(row) > this.units.findKeys(row).length);
    const needsTimes = isDue || (newRows.length > 0 && (this.isMeter || this.silence.silentCount > 0));
    await Promise.all([isDue && this.loadUnits(signal), needsTimes && this.recency.check(signal)]);
    return needsTimes;
  }

  /** Return the series for a row. Add it if it is new, unless there are too many. */
  findSeries(row, members = {}) {
    const id = rowKey(row, this.labelColumns);
    if (!this.seriesById.has(id)) {
      if (this.seriesById.size === this.maxKeys) this.hasMoreKeys = true;
      else this.seriesById.set(id, { id, row, pointsByTime: new Map(), ...members });
    }
    return this.seriesById.get(id);
  }
}

/** Return the points of a series in rising time. */
export const sortPoints = pointsByTime => [...pointsByTime.values()].sort((a, b) => a.time - b.time);

/** Return the number of keys that a row of a response combines. */
export const countKeys = row => termToNumber(row.series) ?? 1;

/** Call `load` with the viewer's time zone, or with its offset if the broker does not know the zone's name. */
export const loadInLocalZone = load =>
  load(LOCAL_TIME_ZONE).catch(error => {
    if (error.status !== BAD_REQUEST) throw error;
    return load(formatIsoTime(Date.now()).slice(-6));
  });
