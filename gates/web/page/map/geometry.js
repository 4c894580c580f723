// Measurements of shapes in the plane.

const SCANNED_HEIGHTS = [0.5, 0.375, 0.625, 0.25, 0.75, 0.125, 0.875];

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

/** Return a position in a wide part of a polygon. The centroid of an L or a ring can lie outside it. */
function findInnerPoint(rings) {
  const [[, minY], [, maxY]] = findBounds(rings[0]);
  let best = { score: 0 };
  for (const share of SCANNED_HEIGHTS) {
    const y = minY + share * (maxY - minY);
    for (const [left, right] of findStretches(rings, 1, y)) {
      const score = (right - left) * (1 - Math.abs(share - 0.5));
      if (score > best.score) best = { score, x: (left + right) / 2, y };
    }
  }
  const { x, y } = best;
  if (x === undefined) return rings[0][0];
  const [bottom, top] = findVerticalStretch(rings, [x, y]);
  return [x, (bottom + top) / 2];
}

/** Return the [lowest y, highest y] that a position can reach without leaving a polygon. */
export function findVerticalStretch(rings, [x, y]) {
  return findStretches(rings, 0, x).find(([start, end]) => start <= y && y <= end) ?? [y, y];
}

/** Return each [start, end] that lies within a polygon, along the line on which the coordinate `axis` is `value`. */
function findStretches(rings, axis, value) {
  const crossings = [];
  for (const ring of rings) {
    ring.forEach((to, index) => {
      const from = ring.at(index - 1);
      if (from[axis] > value === to[axis] > value) return;
      const share = (value - from[axis]) / (to[axis] - from[axis]);
      crossings.push(from[1 - axis] + share * (to[1 - axis] - from[1 - axis]));
    });
  }
  crossings.sort((a, b) => a - b);
  return crossings.flatMap((start, index) => (index % 2 ? [] : [[start, crossings[index + 1]]]));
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
