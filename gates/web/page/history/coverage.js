// How much of its interval and of its group an aggregate covers.

import { pluralize } from "../ui/dom.js";
import { describeSpan } from "./calendar_intervals.js";
import { summarizeRecency } from "./recency.js";

/**
 * Return { time, end, value, span, lostKeyCount, isPartial } for each point of one series of an Aggregation.
 *
 * `span` is the part of the interval that the value covers. `lostKeyCount` counts the keys of a group that have
 * stopped contributing since the first point.
 *
 * @param keys The `keys` of the Recency that belong to the series.
 */
export function markCoverage(points, keys, { history, isMeter, isFilled, limits, recency, selection }) {
  const { silentSince, reportedUntil } = summarizeRecency(keys);
  const [earliest, latest] = limits;
  const { spacingMs } = recency;
  // A meter's use is known up to its last reading. Any other reading stands for the time until the next is due,
  // unless it counts for the interval that it ends.
  const looksBack = selection?.closed === "end" && !isFilled;
  const knownUntil = isMeter ? reportedUntil : (silentSince ?? Infinity) + (looksBack ? 0 : spacingMs);
  const firstTime = history.first ? Date.parse(history.first) - (looksBack ? spacingMs : 0) : -Infinity;
  const stoppedMeters = isMeter ? keys.filter(({ isSilent, time }) => isSilent && time >= points[0]?.time) : [];
  let maxKeyCount = 0;
  return points.map(({ time, end, value, keyCount }) => {
    const startsLate = firstTime < end && firstTime - time >= (isFilled ? 0 : spacingMs);
    const start = Math.max(time, earliest, startsLate ? firstTime : time);
    const span = [start, Math.max(start, Math.min(end, latest, knownUntil, Date.now()))];
    maxKeyCount = Math.max(maxKeyCount, keyCount);
    const expiredCount = isFilled && history.time ? maxKeyCount - keyCount : 0;
    const lostKeyCount = isMeter ? stoppedMeters.filter(key => key.time < span[1]).length : expiredCount;
    return { time, end, value, span, lostKeyCount, isPartial: span[0] > time || span[1] < end || lostKeyCount > 0 };
  });
}

/** Return whether a point covers all of its interval. */
export const coversInterval = ({ time, end, span }) => span[0] === time && span[1] === end;

/** Describe the period that a point covers, and what the point lacks. */
export function describeCoverage({ time, end, span, lostKeyCount, isPartial }) {
  if (span[0] === span[1]) return `${describeSpan([time, end])} (no reading)`;
  if (lostKeyCount > 0) return `${describeSpan(span)} (lacks ${pluralize(lostKeyCount, "key")})`;
  return describeSpan(span) + (isPartial ? " (incomplete)" : "");
}
