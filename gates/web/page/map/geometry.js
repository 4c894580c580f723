// Measurements of shapes in the plane.

/** Return the [[min x, min y], [max x, max y]] of positions. */
export function findBounds(positions) {
  let [minX, minY, maxX, maxY] = [Infinity, Infinity, -Infinity, -Infinity];
  for (const [x, y] of positions) {
    minX = Math.min(minX, x);
    minY = Math.min(minY, y);
    maxX = Math.max(maxX, x);
    maxY = Math.max(maxY, y);
  }
  return [
    [minX, minY],
    [maxX, maxY],
  ];
}

export const measureBounds = ([[minX, minY], [maxX, maxY]]) => Math.hypot(maxX - minX, maxY - minY);

/** Return the positions that get a marker: each point, and one position on the largest polygon or else line. */
export function findAnchors({ points, lines, polygons }) {
  const findLargest = (parts, outlineOf) =>
    parts
      .map(part => ({ part, size: measureBounds(findBounds(outlineOf(part))) }))
      .reduce((a, b) => (b.size > a.size ? b : a)).part;
  if (polygons.length) return [...points, findInnerPoint(findLargest(polygons, rings => rings[0]))];
  if (lines.length) return [...points, findMidpoint(findLargest(lines, line => line))];
  return points;
}

/** Return the middle of a polygon's widest stretch at half its height. The centroid of an L can lie outside it. */
function findInnerPoint(rings) {
  const [[, minY], [, maxY]] = findBounds(rings[0]);
  const y = (minY + maxY) / 2;
  const crossings = rings
    .flatMap(ring =>
      ring.flatMap(([x1, y1], index) => {
        const [x2, y2] = ring.at(index - 1);
        return y1 > y === y2 > y ? [] : x1 + ((x2 - x1) * (y - y1)) / (y2 - y1);
      }),
    )
    .sort((a, b) => a - b);
  let [point, width] = [rings[0][0], 0];
  for (let index = 0; index < crossings.length; index += 2) {
    const [left, right] = crossings.slice(index, index + 2);
    if (right - left > width) [point, width] = [[(left + right) / 2, y], right - left];
  }
  return point;
}

function findMidpoint(line) {
  const lengths = line.slice(1).map((position, index) => measureBounds([line[index], position]));
  let remaining = lengths.reduce((a, b) => a + b) / 2;
  for (const [index, length] of lengths.entries()) {
    if (remaining < length)
      return line[index].map((start, axis) => start + ((line[index + 1][axis] - start) * remaining) / length);
    remaining -= length;
  }
  return line[0];
}
