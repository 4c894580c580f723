// How often the keys of a history report, and which have fallen silent.
//
// A key is silent if its last reading no longer holds. If the history sets no limit for that, the key is silent once it
// has missed several readings at its usual spacing. That is a guess, so it only marks numbers, and never changes them.
// A history without a time column records only changes, so its keys are never silent.

import { fetchHistoryRows, parseTime, toParameter } from "../api/histories.js";
import { findExtent } from "../charts/values.js";
import { rowKey } from "../rdf/terms.js";
import { nameKeys } from "./key_selection.js";
import { DAY_MS } from "./time_ranges.js";

const SAMPLE = { last: 8, limit: 2000 }; // the readings from which the spacing is estimated
const MAX_CHECKED_KEYS = 10_000;
const MAX_YOUNG_KEYS = 50; // each needs a request
const MAX_MISSED_READINGS = 3;
const MIN_SILENCE_MS = 300_000; // the clocks of a device and of the browser can differ by this much
const CHECK_INTERVAL_MS = 60_000;

const findMedian = numbers => numbers.toSorted((a, b) => a - b)[Math.floor((numbers.length - 1) / 2)];

/** Return the usual distance between rising times, or undefined for fewer than two. */
const findUsualSpacing = times => findMedian(times.slice(1).map((time, index) => time - times[index]));

/** Return for how long a key of a history can lack a reading before the key counts as silent. */
export function findSilenceLimit(history, spacingMs) {
  if (!history.time) return Infinity;
  if (history.max_hold_s) return 1000 * history.max_hold_s;
  return spacingMs ? Math.max(MIN_SILENCE_MS, MAX_MISSED_READINGS * spacingMs) : DAY_MS;
}

/** The spacing and the latest readings of some keys of a history. */
export class Recency {
  /**
   * @param end The end of a fixed period, or Infinity.
   * @param usesLaterReadings Whether a reading after `end` also tells about the period, as that of a meter does.
   */
  constructor(history, keyParameters, end, usesLaterReadings) {
    Object.assign(this, { history, end, usesLaterReadings });
    this.parameters = { ...keyParameters, to: toParameter(end) };
    this.spacingMs = 0; // of a typical key, or 0 if that is unknown
    this.keys = []; // each is { id, row, time, limitMs, isSilent }, where `row` also has the labels of the key
    this.spacingsById = new Map();
    this.firstTimesById = new Map();
  }

  async load(signal) {
    const { rows } = await fetchHistoryRows(this.history.name, { ...this.parameters, ...SAMPLE }, signal);
    for (const [id, keyRows] of Map.groupBy(rows, row => rowKey(row, this.history.key_columns))) {
      const times = new Set(keyRows.map(({ time }) => parseTime(time.value))); // a point has a row for each label
      if (times.size > 1 && this.history.time) this.spacingsById.set(id, findUsualSpacing([...times]));
    }
    this.spacingMs = findMedian([...this.spacingsById.values()]) ?? 0;
    await this.check(signal);
  }

  /** Whether a key may have fallen silent since the last check. */
  get isDue() {
    return Math.abs(Math.min(Date.now(), this.end) - this.checkedAt) >= CHECK_INTERVAL_MS;
  }

  /** Fetch the time of each key's last reading. */
  async check(signal) {
    const { history } = this;
    const present = Math.min(Date.now(), this.end);
    const parameters = {
      ...this.parameters,
      ...(this.usesLaterReadings && { to: null }),
      last: 1,
      limit: MAX_CHECKED_KEYS,
    };
    const { rows, hasMore } = await fetchHistoryRows(history.name, parameters, signal);
    // A part of the keys would not tell whether a group is silent.
    this.keys = (hasMore ? [] : rows).map(row => {
      const [id, time] = [rowKey(row, history.key_columns), parseTime(row.time.value)];
      const limitMs = findSilenceLimit(history, this.spacingsById.get(id) ?? this.spacingMs);
      return { id, row, time, limitMs, isSilent: present - time > limitMs };
    });
    this.checkedAt = present;
  }

  /** Fetch when the keys began that are younger than a time. The others count as being as old as the history. */
  async loadFirstTimes(since, signal) {
    const { history, firstTimesById } = this;
    const read = async parameters => (await fetchHistoryRows(history.name, parameters, signal)).rows;
    const newKeys = this.keys.filter(({ id }) => !firstTimesById.has(id));
    if (newKeys.length === 0) return;
    const first = Date.parse(history.first) || 0;
    const oldRows = await read({
      ...this.parameters,
      to: null,
      at: toParameter(Math.max(since, first + 1)),
    });
    const oldIds = new Set(oldRows.map(row => rowKey(row, history.key_columns)));
    for (const { id, row } of newKeys.filter(key => !oldIds.has(key.id)).slice(0, MAX_YOUNG_KEYS)) {
      const [point] = await read({ ...nameKeys(history, [row]), limit: 1 });
      if (point) firstTimesById.set(id, parseTime(point.time.value));
    }
    for (const { id } of newKeys) if (!firstTimesById.has(id)) firstTimesById.set(id, first);
  }
}

/**
 * Summarize some of the `keys` of a Recency.
 *
 * @returns The `keyCount` and the `silentCount`; `silentSince`, which is the time of the last reading if all
 *   keys are silent, or else null; and `reportedUntil`, the time up to which all keys that still report have done so.
 */
export function summarizeRecency(keys) {
  const activeKeys = keys.filter(({ isSilent }) => !isSilent);
  const [keyCount, activeCount] = [keys, activeKeys].map(list => new Set(list.map(({ id }) => id)).size);
  const [, lastTime] = findExtent(keys.map(({ time }) => time));
  const silentSince = keyCount > 0 && activeCount === 0 ? lastTime : null;
  const reportedUntil = silentSince ?? Math.min(...activeKeys.map(({ time }) => time));
  return { keyCount, silentCount: keyCount - activeCount, silentSince, reportedUntil };
}
