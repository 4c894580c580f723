// The aggregates, intervals and combinations that a tile can choose for a history.

import { DAY_MS } from "./time_ranges.js";

/** The title of each aggregate that the broker computes. */
export const AGGREGATES = new Map([
  ["weighted_mean", "Time-weighted mean"],
  ["mean", "Mean of the points"],
  ["min", "Minimum"],
  ["max", "Maximum"],
  ["sum", "Sum"],
  ["increase", "Increase"],
  ["count", "Number of points"],
  ["first", "First value"],
  ["last", "Last value"],
]);

/** The title of each way in which the broker combines the series of a group. */
export const COMBINATIONS = new Map([
  ["sum", "Sum"],
  ["mean", "Mean"],
  ["min", "Minimum"],
  ["max", "Maximum"],
]);

const MAX_MONTH_DAYS = 31;
const createClockInterval = (duration, name, seconds) => ({ duration, name, ms: seconds * 1000 });
const createCalendarInterval = (duration, name, { days = 0, months = 0 }) => ({
  duration,
  name,
  days,
  months,
  ms: (days + MAX_MONTH_DAYS * months) * DAY_MS,
});

/** Intervals of the local clock and calendar, from the shortest. `ms` is approximate for a day or more. */
export const CALENDAR_INTERVALS = [
  createClockInterval("PT1S", "second", 1),
  createClockInterval("PT5S", "5 seconds", 5),
  createClockInterval("PT15S", "15 seconds", 15),
  createClockInterval("PT1M", "minute", 60),
  createClockInterval("PT5M", "5 minutes", 300),
  createClockInterval("PT15M", "15 minutes", 900),
  createClockInterval("PT1H", "hour", 3600),
  createClockInterval("PT3H", "3 hours", 10_800),
  createClockInterval("PT6H", "6 hours", 21_600),
  createCalendarInterval("P1D", "day", { days: 1 }),
  createCalendarInterval("P1W", "week", { days: 7 }),
  createCalendarInterval("P1M", "month", { months: 1 }),
  createCalendarInterval("P3M", "quarter", { months: 3 }),
  createCalendarInterval("P1Y", "year", { months: 12 }),
];

/** Return the end of the interval that begins at `start`. */
export function findIntervalEnd(start, { ms, days = 0, months = 0 }) {
  const date = new Date(start);
  const findMidnight = dayCount =>
    new Date(date.getFullYear(), date.getMonth() + months, date.getDate() + dayCount).getTime();
  return days || months ? findMidnight(days) : Math.min(start + ms, findMidnight(1));
}

/** Return whether a tile on a history draws aggregates of its own choice, and not the points with their ranges. */
export const isAggregating = ({ history: { aggregate, every, combine }, view, options }) =>
  Boolean(aggregate || every || combine) || view === "number" || options.type === "bar";
