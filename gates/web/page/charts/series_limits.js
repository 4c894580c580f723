// The limits of the series in a time chart. A limit that only some series have is drawn in the color of the first.

import { isBeyond } from "./value_format.js";

const MAX_NAMED_SERIES = 2; // in the label of one limit

/**
 * Return the distinct limits of some series, each of which has a `name`, a `color`, `points` and `limits`.
 *
 * Each result is a limit of a ValueFormat, and says whether it `isExceeded`. Unless all series have the limit, it also
 * has its `owners`, and their names in its `text`.
 */
export function collectLimits(allSeries) {
  const pairs = allSeries.flatMap(series => series.limits.map(limit => ({ series, limit })));
  return [...Map.groupBy(pairs, ({ limit }) => `${limit.id} ${limit.amount}`).values()].map(group => {
    const [{ limit }] = group;
    const owners = [...new Set(group.map(({ series }) => series))];
    const isExceeded = owners.some(({ points }) =>
      points.some(([, ...values]) => values.some(y => isBeyond(y, limit))),
    );
    if (owners.length === allSeries.length) return { ...limit, isExceeded };
    const names = owners.length > MAX_NAMED_SERIES ? [`${owners.length} series`] : owners.map(({ name }) => name);
    return { ...limit, isExceeded, owners, text: `${names.join(", ")}: ${limit.word.toLowerCase()} ${limit.amount}` };
  });
}
