// How much of its interval and of its group an aggregate covers. Charts, numbers and files all take that from here.
//
// A history does not know how often a sensor reports. So an interval can be known to be partial, but never to be
// complete. For any interval, the page can say how many readings it has.

import { findExtent } from "../charts/values.js";
import { pluralize } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { HELD_AGGREGATES } from "./aggregates.js";
import { describeSpan } from "./calendar_intervals.js";
import { summarizeRecency } from "./recency.js";

/**
 * Return { time, end, value, keyCount, readingCount, span, lostKeyCount, isPartial } for each point of a series.
 *
 * `span` is the part of the interval that the value covers. `lostKeyCount` counts the keys of a group that lack all or
 * some of that span. A key is not missed before its first interval, or if it had ended before the first point.
 *
 * @param keys The `keys` of the Recency that belong to the series.
 */
export function markCoverage(points, keys, aggregation) {
  const { history, aggregate, isMeter, isFilled, limits, missingPeriods, recency, selection } = aggregation;
  const { silentSince, reportedUntil } = summarizeRecency(keys);
  const [earliest, latest] = limits;
  // A meter's use is known up to its last reading. Any other reading stands for the time until the next is due,
  // unless it counts for the interval that it ends.
  const spacingMs = isFilled ? 0 : recency.spacingMs;
  const looksBack = selection.closed === "end";
  const findEnd = lastTime => lastTime + (looksBack || isMeter ? 0 : recency.spacingMs);
  const findStart = (firstTime, start) => {
    const knownFrom = firstTime - (looksBack ? spacingMs : 0);
    return knownFrom - start >= spacingMs ? knownFrom : start;
  };
  const knownUntil = findEnd(isMeter && history.time ? reportedUntil : (silentSince ?? Infinity));
  const firstTimeOf = ({ id }) => recency.firstTimesById.get(id) ?? Date.parse(history.first);
  const firstTime = keys.length ? findExtent(keys.map(firstTimeOf))[0] : Date.parse(history.first);
  const holdMs = HELD_AGGREGATES.includes(aggregate) ? 1000 * (history.max_hold_s ?? 0) : 0;
  // A key adds nothing to a count while it has no points, nor to a history of states while it has no value.
  const canLoseKeys = selection.combine && history.time && aggregate !== "count";
  const members = canLoseKeys ? keys.filter(key => !key.isSilent || key.time + holdMs >= points[0]?.time) : [];
  const silenceLimitMs = keys.length ? findExtent(keys.map(({ limitMs }) => limitMs))[1] : Infinity;
  let pauseStart = points[0]?.time;
  return points.map(({ time, end, value, keyCount, readingCount }) => {
    if (readingCount > 0) pauseStart = end;
    const start = Math.max(time, earliest, firstTime < end ? findStart(firstTime, time) : time);
    const span = [start, Math.max(start, Math.min(end, latest, knownUntil, Date.now()))];
    const dueKeys = members.filter(key => firstTimeOf(key) < span[1]);
    const isCut = key => findStart(firstTimeOf(key), start) > start || (key.isSilent && findEnd(key.time) < span[1]);
    const cutCount = HELD_AGGREGATES.includes(aggregate) ? 0 : dueKeys.filter(isCut).length;
    const lostKeyCount = Math.max(dueKeys.length - keyCount, cutCount);
    const hasGap = missingPeriods.some(period => period[0] < end && period[1] > time);
    // A value that holds, or a share of a meter's step, fills the intervals in which all keys were silent.
    const isInSilence = span[1] - pauseStart > silenceLimitMs;
    const isPartial = !coversInterval({ time, end, span }) || lostKeyCount > 0 || hasGap || isInSilence;
    return { time, end, value, keyCount, readingCount, span, lostKeyCount, isPartial };
  });
}

/** Return whether a point covers all of its interval. */
export const coversInterval = ({ time, end, span }) => span[0] === time && span[1] === end;

/** Describe the period that a point of a history covers, how many readings the point has, and what it lacks. */
export function describeCoverage({ time, end, readingCount, span, lostKeyCount, isPartial }, history) {
  const readings = pluralize(readingCount, nameReading(history));
  const lack = lostKeyCount > 0 ? `lacks readings of ${pluralize(lostKeyCount, "key")}` : "incomplete";
  return `${describeSpan(span[0] === span[1] ? [time, end] : span)} (${readings}${isPartial ? `, ${lack}` : ""})`;
}

/** Say how many readings some points of a history have, as in "8 to 48 readings each". Return "" for no points. */
export function describeReadingCounts(points, history) {
  if (points.length === 0) return "";
  const [min, max] = findExtent(points.map(({ readingCount }) => readingCount));
  const readings = pluralize(max, nameReading(history));
  if (min < max) return `${formatNumber(min)} to ${readings} each`;
  return points.length > 1 ? `${readings} each` : readings;
}

/** Return the word for a recorded point. A history without a time column records only changes. */
export const nameReading = history => (history.time ? "reading" : "change");
