// Grouping of places whose markers would overlap.
//
// A marker stands on one of its places, the seed. Seeds are chosen where the places are densest, and keep a marker's
// distance from each other. Every other place joins the nearest seed, which is always within that distance. So a group
// stands where most of its places are, and no marker covers another. The order of the places has no effect.
//
// Places have three ranks: urgent ones, those with a color, and the rest. Each rank gets its seeds, and joins them,
// before the next rank does. So a marker that shows one place's value or warning is at that place.
//
// Supercluster puts markers at centroids, where they can overlap. Its groups depend on the order of the places, and it
// has no ranks.

const PATCHES_PER_MARKER = 4; // along each axis; a power of two, so that rounding keeps each patch within one cell
const CELL_BITS = 15;
const CELL_MASK = 2 ** CELL_BITS - 1;

const hasColor = place => place.level !== undefined;
const comparePositions = (a, b) => a.x - b.x || a.y - b.y;
const measureSquaredDistance = (a, b) => (a.x - b.x) ** 2 + (a.y - b.y) ** 2;

/**
 * Return clusters, each { seed, places }, whose marker belongs at the position of the place `seed`. They are sorted by
 * rank, and then from left to right.
 *
 * @param places Objects with `x` and `y` in pixels, and a `level` if they have a color. They may be up to 10,000 times
 *   the spacing apart.
 * @param spacing The [width, height] that a marker needs.
 * @param outlines Further places, which join no cluster. Each gets a marker of its own if there is room left.
 */
export function clusterPlaces(places, spacing, isUrgent, outlines = []) {
  const rankOf = place => (isUrgent(place) ? 0 : hasColor(place) ? 1 : 2);
  const ranks = [[], [], []];
  for (const place of places) ranks[rankOf(place)].push(place);
  const [urgentPatches, coloredPatches, otherPatches] = ranks.map(rank => listPatches(rank, spacing));
  const seeds = new SeedGrid(spacing);
  seeds.group(urgentPatches);
  if (urgentPatches.length > 0) {
    // A place that becomes urgent must not shuffle all markers. So prefer the seeds that the positions alone give.
    const usualSeeds = new SeedGrid(spacing);
    for (const patch of listPatches(ranks[0].concat(ranks[1]), spacing)) usualSeeds.cover(patch);
    for (const { seed } of usualSeeds.clusters) seeds.addIfFree(seed);
  }
  seeds.group(coloredPatches);
  seeds.group(otherPatches);
  for (const outline of outlines.toSorted(comparePositions)) seeds.addIfFree(outline)?.places.push(outline);
  return seeds.clusters.sort((a, b) => rankOf(a.seed) - rankOf(b.seed) || comparePositions(a.seed, b.seed));
}

/** Return the number of cells of the size `spacing` that have a place. It is an upper limit for the number of markers. */
export function countOccupiedCells(places, spacing) {
  const grid = new Grid(spacing);
  const keys = new Set();
  for (const place of places) keys.add(grid.findKey(place));
  return keys.size;
}

/**
 * Divide places into patches that are smaller than a marker, and return those, the densest first.
 *
 * A patch is { x, y, places, density, center }. The last two are the number and the centroid of the places in and
 * around it.
 */
function listPatches(places, spacing) {
  const grid = new Grid(spacing.map(length => length / PATCHES_PER_MARKER));
  for (const place of places) {
    const key = grid.findKey(place);
    let patch = grid.cells.get(key);
    if (!patch) {
      patch = { ...grid.findCellCenter(place), places: [], sumX: 0, sumY: 0, density: 0, center: null };
      grid.cells.set(key, patch);
    }
    patch.places.push(place);
    // Unlike sums of fractions, sums of whole numbers do not depend on the order.
    patch.sumX += Math.round(place.x);
    patch.sumY += Math.round(place.y);
  }
  const patches = [...grid.cells.values()];
  for (const patch of patches) {
    let [sumX, sumY] = [0, 0];
    for (const neighbor of grid.listAround(patch)) {
      patch.density += neighbor.places.length;
      sumX += neighbor.sumX;
      sumY += neighbor.sumY;
    }
    patch.center = { x: sumX / patch.density, y: sumY / patch.density };
  }
  return patches.sort((a, b) => b.density - a.density || b.places.length - a.places.length || comparePositions(a, b));
}

/** Return the nearest candidate to a point for which `accepts(candidate, point)` holds. Ties go to the left. */
export function findNearest(candidates, point, accepts = () => true) {
  let [nearest, minDistance] = [undefined, Infinity];
  for (const candidate of candidates) {
    const distance = measureSquaredDistance(candidate, point);
    const isNearer = distance < minDistance || (distance === minDistance && comparePositions(candidate, nearest) < 0);
    if (isNearer && accepts(candidate, point)) {
      nearest = candidate;
      minDistance = distance;
    }
  }
  return nearest;
}

/** Sparse grid with one value in each cell. Its keys repeat after 32,768 cells, because small integers are much faster. */
class Grid {
  constructor([width, height]) {
    Object.assign(this, { width, height, cells: new Map() });
  }

  findKey({ x, y }, columnOffset = 0, rowOffset = 0) {
    const column = Math.floor(x / this.width) + columnOffset;
    const row = Math.floor(y / this.height) + rowOffset;
    return ((column & CELL_MASK) << CELL_BITS) | (row & CELL_MASK);
  }

  findCellCenter({ x, y }) {
    const { width, height } = this;
    return { x: (Math.floor(x / width) + 0.5) * width, y: (Math.floor(y / height) + 0.5) * height };
  }

  /** Return the values in a point's cell and in the eight cells around it. */
  listAround(point) {
    const values = [];
    for (let column = -1; column <= 1; column += 1) {
      for (let row = -1; row <= 1; row += 1) {
        const value = this.cells.get(this.findKey(point, column, row));
        if (value) values.push(value);
      }
    }
    return values;
  }
}

/** Clusters whose seeds keep their spacing. So a cell has at most one, and each patch lies within one cell. */
class SeedGrid {
  constructor(spacing) {
    this.grid = new Grid(spacing);
    this.clusters = [];
  }

  touches(cluster, place) {
    return Math.abs(cluster.x - place.x) < this.grid.width && Math.abs(cluster.y - place.y) < this.grid.height;
  }

  /** Return whether a cluster touches every position in a patch. That spares a look at each of its places. */
  touchesWholePatch(cluster, patch) {
    const share = 1 - 1 / PATCHES_PER_MARKER;
    const { width, height } = this.grid;
    return Math.abs(cluster.x - patch.x) < share * width && Math.abs(cluster.y - patch.y) < share * height;
  }

  /** Create and return an empty cluster at a place, unless its marker would touch another. */
  addIfFree(seed) {
    if (this.grid.listAround(seed).some(cluster => this.touches(cluster, seed))) return undefined;
    const cluster = { x: seed.x, y: seed.y, seed, places: [] };
    this.clusters.push(cluster);
    this.grid.cells.set(this.grid.findKey(seed), cluster);
    return cluster;
  }

  /** Add a seed if some places of a patch are too far from all others. One is enough, because patches are small. */
  cover(patch) {
    const clusters = this.grid.listAround(patch);
    if (clusters.some(cluster => this.touchesWholePatch(cluster, patch))) return;
    const freePlaces = patch.places.filter(place => !clusters.some(cluster => this.touches(cluster, place)));
    if (freePlaces.length > 0) this.addIfFree(findNearest(freePlaces, patch.center));
  }

  /** Add the seeds that the places of some patches need, and put each place into the nearest cluster. */
  group(patches) {
    for (const patch of patches) this.cover(patch);
    const touches = (cluster, place) => this.touches(cluster, place);
    for (const patch of patches) {
      const clusters = this.grid.listAround(patch);
      for (const place of patch.places) findNearest(clusters, place, touches).places.push(place);
    }
  }
}
