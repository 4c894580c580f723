// Time ranges, and the intervals into which a chart divides them.
//
// A range is a text, so that it can be stored in a file or a link: "all", a duration until now, such as "PT24H", or a
// fixed period, such as "2026-05-04T07:00:00Z/2026-05-04T09:00:00Z", which includes its start and excludes its end.

import { pluralize } from "../ui/dom.js";
import { formatDateTime } from "../ui/format.js";

export const [SECOND_MS, MINUTE_MS, HOUR_MS] = [1000, 60_000, 3_600_000];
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
const INSTANT = /^(\d{4}-\d\d-\d\d)T\d\d:\d\d(?::\d\d)?(?:Z|[+-]\d\d:\d\d)$/;
/** What a valid range is, as the end of a sentence. */
export const RANGE_FORMS =
  `"${ALL_TIME}", a duration such as "P7D" or "PT12H", ` +
  'or a start and a later end such as "2026-05-04T07:00Z/2026-05-04T09:00Z"';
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

/** Return the [start, end] of a fixed period in milliseconds since 1970, or null for any other value. */
export function parsePeriod(range) {
  const times = typeof range === "string" ? range.split("/").map(parseInstant) : [];
  return times.length === 2 && times[0] < times[1] ? times : null;
}

function parseInstant(text) {
  const [, date] = INSTANT.exec(text) ?? [];
  // Date.parse would take February 30 for a day in March.
  return date && new Date(date).toJSON()?.startsWith(date) ? Date.parse(text) : NaN;
}

/** Return the range for a [start, end] in whole seconds. */
export const formatPeriod = times => times.map(time => new Date(time).toISOString().replace(".000", "")).join("/");

/** Return the length of a range in milliseconds: Infinity for ALL_TIME, and null if the text is not a range. */
export function measureRange(range) {
  if (range === ALL_TIME) return Infinity;
  const period = parsePeriod(range);
  if (period) return period[1] - period[0];
  const [, days = 0, hours = 0, minutes = 0, seconds = 0] = (typeof range === "string" && DURATION.exec(range)) || [];
  return days * DAY_MS + hours * HOUR_MS + minutes * MINUTE_MS + seconds * SECOND_MS || null;
}

/** Return [[range, text], ...] for a dropdown, with the usual ranges and those of `otherRanges` that are set. */
export function listRanges(...otherRanges) {
  const titles = new Map(TIME_RANGES.map(({ id, title }) => [id, title]));
  for (const range of otherRanges.filter(other => other && !titles.has(other)))
    titles.set(range, parsePeriod(range) ? describePeriod(parsePeriod(range)) : describeDuration(range));
  return [...titles];
}

/** Return a period in local time, such as "2026-05-04 07:00 to 09:00". */
function describePeriod(times) {
  const [[startDate, startTime], [endDate, endTime]] = times.map(time =>
    formatDateTime(time).replace(/:00$/, "").split(" "),
  );
  if (startTime !== "00:00" || endTime !== "00:00")
    return `${startDate} ${startTime} to ${endDate === startDate ? "" : `${endDate} `}${endTime}`;
  const [lastDate] = formatDateTime(times[1] - 1).split(" ");
  return lastDate === startDate ? startDate : `${startDate} to ${lastDate}`;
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
