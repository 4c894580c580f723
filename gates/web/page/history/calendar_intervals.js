// The intervals of the viewer's clock and calendar by which a tile aggregates: their edges and their names.

import { formatTime } from "../ui/format.js";
import { DAY_MS, HOUR_MS, MINUTE_MS } from "./time_ranges.js";

const MONTH = new Intl.DateTimeFormat("en-US", { month: "short" });
const DAY = new Intl.DateTimeFormat("en-US", { month: "short", day: "numeric" });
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
  if (days || months) return findMidnight(days);
  return ms > HOUR_MS ? findClockEdge(date, ms, 1) : Math.min(start + ms, findMidnight(1));
}

/** Return the start of a date's interval of several hours, or of a later one. These follow a change of the clock. */
function findClockEdge(date, ms, laterCount) {
  const hours = ms / HOUR_MS;
  const hour = (Math.floor(date.getHours() / hours) + laterCount) * hours;
  return new Date(date.getFullYear(), date.getMonth(), date.getDate(), hour).getTime();
}

/** Return the start of the interval that contains a time. */
function findIntervalStart(time, { ms, days, months }) {
  const date = new Date(time);
  const [year, month] = [date.getFullYear(), date.getMonth()];
  if (months) return new Date(year, month - (month % months)).getTime();
  const daysSinceMonday = (date.getDay() + 6) % 7;
  const midnight = new Date(year, month, date.getDate() - (days === 7 ? daysSinceMonday : 0)).getTime();
  if (days) return midnight;
  return ms > HOUR_MS ? findClockEdge(date, ms, 0) : time - ((time - midnight) % ms);
}

/** Return the [start, end] of each interval that overlaps a period. */
export function listIntervals([start, end], interval) {
  const periods = [];
  for (let time = findIntervalStart(start, interval); time < end; time = periods.at(-1)[1])
    periods.push([time, findIntervalEnd(time, interval)]);
  return periods;
}

/** Return the `name` of the interval that begins at `start`, such as "May 4–10", and its day or year as `context`. */
export function labelInterval(start, interval) {
  const { ms, days, months } = interval;
  const [date, end] = [new Date(start), findIntervalEnd(start, interval)];
  const year = String(date.getFullYear());
  if (months === 12) return { name: year, context: "" };
  if (months)
    return { name: months === 3 ? `Q${Math.floor(date.getMonth() / 3) + 1}` : MONTH.format(date), context: year };
  if (days) return { name: formatDays(start, end), context: year };
  const name = ms < MINUTE_MS ? formatTime(start) : `${formatMinute(start)}–${formatMinute(end)}`;
  return { name, context: formatDay(start) };
}

/** Describe a [start, end] briefly, as in "May 4" and "May 4, 06:00–10:30". */
export function describeSpan([start, end]) {
  const [firstDay, lastDay] = [start, Math.max(start, end - 1)].map(formatDay);
  if (start < end && [start, end].every(time => formatTime(time) === "00:00:00"))
    return firstDay === lastDay ? firstDay : `${firstDay} – ${lastDay}`;
  const [from, to] = [start, end].map(end - start < MINUTE_MS ? formatTime : formatMinute);
  return firstDay === lastDay ? `${firstDay}, ${from}–${to}` : `${firstDay}, ${from} – ${formatDay(end)}, ${to}`;
}

const formatMinute = time => formatTime(time).slice(0, -":00".length);
const formatDays = (start, end) => DAY.formatRange(start, end - 1).replace(/\s*–\s*/, "–");

function formatDay(time) {
  const year = new Date(time).getFullYear();
  return DAY.format(time) + (year === new Date().getFullYear() ? "" : `, ${year}`);
}
