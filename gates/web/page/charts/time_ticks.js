// Tick marks for a time axis, and formatting of times. All times are in UTC, like the broker's.

const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];
const MONTH = 30.44 * DAY;
const STEPS_MS = [
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500], ...[1, 2, 5, 10, 15, 30].map(count => count * SECOND),
  ...[1, 2, 5, 10, 15, 30].map(count => count * MINUTE), ...[1, 2, 3, 6, 12].map(count => count * HOUR),
  ...[1, 2, 4, 7, 14].map(count => count * DAY),
];
const STEPS_MONTHS = [1, 2, 3, 6, 12, 24, 60, 120, 240, 600, 1200];

/** Return about `targetCount` round times in a range, as [timestamp, label]. All labels are distinct. */
export function timeTicks(from, to, targetCount = 6) {
  if (from === to) return [[from, formatTick(from, SECOND)]];
  const minStep = (to - from) / targetCount;
  const step = STEPS_MS.find(size => size >= minStep);
  const times = step
    ? multiplesInRange(from, to, step)
    : monthStartsInRange(from, to, STEPS_MONTHS.find(count => count * MONTH >= minStep) ?? STEPS_MONTHS.at(-1));
  return times.map(time => [time, formatTick(time, step ?? MONTH)]);
}

/** Format a timestamp as in 18:06:28Z. */
export const formatTimeOfDay = time => `${new Date(time).toISOString().slice(11, 19)}Z`;

function multiplesInRange(from, to, step) {
  const first = Math.ceil(from / step);
  return Array.from({ length: Math.max(0, Math.floor(to / step) - first + 1) }, (_, index) => (first + index) * step);
}

function monthStartsInRange(from, to, stepMonths) {
  const start = new Date(from);
  const times = [];
  let month = Math.floor((start.getUTCFullYear() * 12 + start.getUTCMonth()) / stepMonths) * stepMonths;
  for (let time = monthStart(month); time <= to; month += stepMonths, time = monthStart(month)) {
    if (time >= from) times.push(time);
  }
  return times;
}

/** Return the start of a month counted from year 0. Date.UTC would map the years 0 to 99 to the twentieth century. */
function monthStart(month) {
  return new Date(0).setUTCFullYear(Math.floor(month / 12), ((month % 12) + 12) % 12, 1);
}

/** Format a tick as briefly as the step between ticks allows. Midnight is shown as the date. */
function formatTick(timestamp, step) {
  const [date, time] = new Date(timestamp).toISOString().slice(0, -1).split("T");
  if (step >= MONTH) return date.slice(0, -3);
  if (step >= DAY || (timestamp % DAY === 0 && step >= MINUTE && step < 6 * HOUR)) return date;
  if (step >= 6 * HOUR) return `${date.slice(-5)} ${time.slice(0, 5)}`; // the time of day alone would repeat
  if (step >= MINUTE) return time.slice(0, 5);
  if (step >= SECOND) return time.slice(0, 8);
  return time.slice(0, step >= 100 ? 10 : step >= 10 ? 11 : 12);
}
