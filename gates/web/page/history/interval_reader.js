// Keeps the rows of a request for aggregates up to date.
//
// A cursor cannot continue rows that depend on earlier points or on the clock, such as a weighted mean. So the reader
// uses the cursor only to ask which intervals have gained a point, and then reads again from the oldest of those.
// A meter's reading also changes earlier intervals, as it can end a gap or a dropout of any length. So the aggregates
// of meters are read again whole.

import { fetchHistoryRows, parseTime } from "../api/histories.js";
import { METER_AGGREGATES } from "./aggregates.js";
import { Pacer } from "./pacer.js";

export const MAX_REREAD_DELAY_MS = 15_000; // with `fill`, the present interval changes even if no point arrives

/** Reader of the rows of one request, and of their later changes. */
export class IntervalReader {
  /**
   * @param parameters Those of the request, which has `every`. `intervalMs` is about the length of that interval.
   * @param fetchRows Sends that request, as `fetchHistoryRows` does.
   */
  constructor(name, parameters, intervalMs, fetchRows = fetchHistoryRows) {
    Object.assign(this, { name, parameters, fetchRows });
    this.rereadDelayMs = Math.min(intervalMs, MAX_REREAD_DELAY_MS);
    this.pacer = new Pacer();
  }

  /** Read all rows. Return the result of `fetchHistoryRows`. */
  async load(signal) {
    const response = await this.read(-Infinity, signal);
    this.cursor = response.cursor;
    this.missingPeriods = response.missingPeriods;
    return response;
  }

  /** Return null if nothing has changed, or else the `rows` that replace all rows from the time `start` on. */
  update(signal) {
    return this.pacer.run(() => this.readChange(signal));
  }

  async readChange(signal) {
    const { fill, combine, max_hold, ...selection } = this.parameters;
    const isMeter = METER_AGGREGATES.includes(selection.aggregates);
    // A point before the range can change the value with which the range begins.
    const probe = { ...selection, from: null, ...(isMeter && { to: null }), aggregates: "count", after: this.cursor };
    const { rows: changedRows, cursor } = await fetchHistoryRows(this.name, probe, signal);
    const isOpen = Boolean(fill) && !(Date.parse(selection.to) < this.readAt - MAX_REREAD_DELAY_MS);
    const isDue = isOpen && Math.abs(Date.now() - this.readAt) >= this.rereadDelayMs;
    let change = null;
    if (changedRows.length > 0 || isDue) {
      const oldestStart = changedRows.reduce(
        (oldestTime, { time }) => Math.min(oldestTime, parseTime(time.value)),
        fill ? this.lastIntervalTime : Infinity,
      );
      const start = isMeter && changedRows.length > 0 ? -Infinity : oldestStart;
      const { rows, missingPeriods } = await this.read(start, signal);
      const earlierPeriods = this.missingPeriods.filter(([, end]) => end <= start);
      this.missingPeriods = [
        ...new Map([...earlierPeriods, ...missingPeriods].map(period => [period[0], period])).values(),
      ];
      change = { start, rows };
    }
    this.cursor = cursor; // only now, so that a failed read is repeated
    return change;
  }

  async read(start, signal) {
    const isWhole = start === -Infinity || start <= Date.parse(this.parameters.from);
    const from = isWhole ? this.parameters.from : new Date(start).toISOString();
    const readAt = Date.now();
    const response = await this.fetchRows(this.name, { ...this.parameters, from }, signal);
    this.readAt = readAt;
    if (isWhole || response.warning) this.warning = response.warning;
    this.lastIntervalTime = response.rows.reduce((latest, { time }) => Math.max(latest, parseTime(time.value)), start);
    return response;
  }
}

/** Remove the entries from a time on, in a map whose keys are times. */
export function deleteFrom(pointsByTime, start) {
  for (const time of pointsByTime.keys()) if (time >= start) pointsByTime.delete(time);
}
