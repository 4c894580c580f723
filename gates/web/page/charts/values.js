// Calculations on numbers, and on series of [x, y] points that are sorted by x.

import { formatNumber } from "../ui/format.js";

export const formatQuantity = (value, unit) => (unit ? `${formatNumber(value)} ${unit}` : formatNumber(value));

/** Return [min, max]. Unlike Math.min(...numbers), this works for arrays of any length. */
export function findExtent(numbers) {
  return [numbers.reduce((a, b) => Math.min(a, b), Infinity), numbers.reduce((a, b) => Math.max(a, b), -Infinity)];
}

/** Convert series to uPlot's columns, [x values, ...y values]. Unlike uPlot.join, this keeps points that share an x. */
export function alignSeries(series) {
  const xValues = [];
  const columns = series.map(() => []);
  const positions = series.map(() => 0);
  for (;;) {
    const x = series.reduce((min, { points }, index) => Math.min(min, points[positions[index]]?.[0] ?? Infinity), Infinity);
    if (x === Infinity) return [xValues, ...columns];
    xValues.push(x);
    series.forEach(({ points }, index) => columns[index].push(points[positions[index]]?.[0] === x ? points[positions[index]++][1] : null));
  }
}

/** Return the point nearest to `x`. Among points with the same x, return the one nearest to `y`. */
export function findNearestPoint(points, x, y) {
  const compare = (a, b) => Math.abs(a[0] - x) - Math.abs(b[0] - x) || Math.abs(a[1] - y) - Math.abs(b[1] - y);
  return points.reduce((nearest, point) => (compare(point, nearest) < 0 ? point : nearest));
}
