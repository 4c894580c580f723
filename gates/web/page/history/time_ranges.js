// Time ranges, and the intervals into which a chart divides them.
//
// A range is a text, so that it can be stored in a file or a link: "all", or a duration until now, such as "PT24H".

import { pluralize } from "../ui/dom.js";

const [SECOND_MS, MINUTE_MS, HOUR_MS] = [1000, 60_000, 3_600_000];
export const DAY_MS = 24 * HOUR_MS;
export const ALL_TIME = "all";
/** The ranges that the page offers. A dashboard's file can have any other duration. */
export const TIME_RANGES = [
  { id: ALL_TIME, title: "All" },
  { id: "P30D", title: "30 days" },
  { id: "P7D", title: "7 days" },
  { id: "PT24H", title: "24 hours" },
  { id: "PT1H", title: "1 hour" },
];
const DURATION = /^P(?:(\d{1,5})D)?(?:T(?=\d)(?:(\d{1,5})H)?(?:(\d{1,5})M)?(?:(\d{1,5})S)?)?$/;
const INTERVALS = [
  ["millisecond", 1, [1, 2, 5, 10, 20, 50, 100, 200, 500]],
  ["second", SECOND_MS, [1, 2, 5, 10, 15, 30]],
  ["minute", MINUTE_MS, [1, 2, 5, 10, 15, 30]],
  ["hour", HOUR_MS, [1, 2, 3, 6, 12]],
  ["day", DAY_MS, [1, 2, 4, 7, 14, 28, 91, 364, 3640, 36_400]],
].flatMap(([unit, unitMs, counts]) =>
  counts.map(count => ({
    ms: count * unitMs,
    duration: unit === "day" ? `P${count}D` : `PT${(count * unitMs) / SECOND_MS}S`,
    name: count === 1 ? unit : `${count} ${unit}s`,
  })),
);

/** Return the length of a range in milliseconds: Infinity for ALL_TIME, and null if the text is not a range. */
export function measureRange(range) {
  if (range === ALL_TIME) return Infinity;
  const [, days = 0, hours = 0, minutes = 0, seconds = 0] = (typeof range === "string" && DURATION.exec(range)) || [];
  return days * DAY_MS + hours * HOUR_MS + minutes * MINUTE_MS + seconds * SECOND_MS || null;
}

/** Return [[range, text], ...] for a dropdown, including `selectedRange` if that is an unusual one. */
export function listRanges(selectedRange) {
  const choices = TIME_RANGES.map(({ id, title }) => [id, title]);
  const isUnusual = selectedRange && !choices.some(([id]) => id === selectedRange);
  return isUnusual ? [...choices, [selectedRange, describeDuration(selectedRange)]] : choices;
}

/** Return a duration in words, such as "1 hour 30 minutes" for "PT1H30M". */
function describeDuration(duration) {
  const counts = DURATION.exec(duration)?.slice(1).map(Number) ?? [];
  const parts = ["day", "hour", "minute", "second"].map(
    (unit, index) => counts[index] && pluralize(counts[index], unit),
  );
  return parts.filter(Boolean).join(" ") || duration;
}

/** Return the shortest round interval, { ms, duration, name }, that divides a span into at most `maxCount` parts. */
export const chooseInterval = (spanMs, maxCount) =>
  INTERVALS.find(({ ms }) => spanMs / ms <= maxCount) ?? INTERVALS.at(-1);
