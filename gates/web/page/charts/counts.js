// Counts by year, month or another period.
//
// A query has no row for a period in which it has counted nothing, so a line from point to point would show counts that
// do not exist. Such series are drawn as columns, or as lines with gaps. No zeros are filled in, because whole numbers
// by year may as well be measurements that are missing for some years.

import { tokenize } from "../rdf/tokenizer.js";
import { findExtent } from "./values.js";
import { findYearStep, listSources } from "./years.js";

const DAY_MS = 86_400_000;
const CALENDAR_PERIODS_MS = [365, 89, 28, 7, 1].map(days => days * DAY_MS); // the shortest year, quarter, and so on
const CLOCK_CHANGE_MS = 3_600_000;
const MIN_GAP_PERIODS = 1.5; // more than 1, because months and days differ in length

/** Return whether a variable is bound to a COUNT. Its name is not enough: ?peopleCount may be a sensor's reading. */
export const isCountVariable = (name, sparql) =>
  listSources(tokenize(sparql), name).some(text => /^count$/i.test(text));

export const hasWholeNumbers = ({ points }) => points.every(([, value]) => Number.isInteger(value) && value >= 0);

/** Return the length of the period over which the series are counted, in years or else in milliseconds. */
export function findPeriod(series, hasYears) {
  const times = Float64Array.from(new Set(series.flatMap(({ points }) => points.map(([time]) => time)))).sort();
  if (hasYears) return findYearStep(times);
  const [distance] = findExtent(times.slice(1).map((time, index) => time - times[index]));
  return CALENDAR_PERIODS_MS.find(period => period - CLOCK_CHANGE_MS <= distance) ?? distance;
}

/** Return a [time, null] for each run of empty periods between the points of a series. */
export function findGaps({ points }, period) {
  const times = points.map(([time]) => time).sort((a, b) => a - b);
  return times
    .filter((time, index) => times[index + 1] - time > MIN_GAP_PERIODS * period)
    .map(time => [time + period, null]);
}
