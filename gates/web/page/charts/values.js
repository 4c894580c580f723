// Calculations on numbers, and on series of [x, y] points that are sorted by x.

/** Return [min, max]. Unlike Math.min(...numbers), this works for arrays of any length. */
export function findExtent(numbers) {
  return [numbers.reduce((a, b) => Math.min(a, b), Infinity), numbers.reduce((a, b) => Math.max(a, b), -Infinity)];
}

/** Return the [min, max] of the values of points, each [x, y] or [x, mean, min, max]. */
export function findValueExtent(points) {
  return [
    points.reduce((min, point) => Math.min(min, point[2] ?? point[1]), Infinity),
    points.reduce((max, point) => Math.max(max, point.at(-1)), -Infinity),
  ];
}

/** Convert series to uPlot's columns, [x values, ...y values]. Unlike uPlot.join, this keeps points that share an x. */
export function alignSeries(series) {
  const allXValues = new Float64Array([].concat(...series.map(({ points }) => points.map(point => point[0])))).sort();
  const repeatedXValues = new Set(
    series.flatMap(({ points }) =>
      points.filter(([x], index) => index > 0 && x === points[index - 1][0]).map(([x]) => x),
    ),
  );
  const xValues = Array.from(
    allXValues.filter((x, index) => index === 0 || x !== allXValues[index - 1] || repeatedXValues.has(x)),
  );
  const columns = series.map(({ points }) => {
    const column = new Array(xValues.length).fill(null);
    let index = -1;
    for (const [x, y] of points) {
      index = xValues.indexOf(x, index + 1);
      column[index] = y;
    }
    return column;
  });
  return [xValues, ...columns];
}

/** Return the point nearest to `x`. Among points with the same x, return the one nearest to `y`. */
export function findNearestPoint(points, x, y) {
  const compare = (a, b) => Math.abs(a[0] - x) - Math.abs(b[0] - x) || Math.abs(a[1] - y) - Math.abs(b[1] - y);
  return points.reduce((nearest, point) => (compare(point, nearest) < 0 ? point : nearest));
}
