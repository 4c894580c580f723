// Grouping of places whose markers would overlap.
//
// Places are first grouped by position alone, so that changing values do not shuffle the markers. Then each urgent
// place gets a marker at its own position, unless it can join another urgent place, and takes in the groups that this
// marker would touch. So no marker covers another, and an urgent place is always next to a marker that shows it.
// Places with a color are grouped before the others, so a marker that shows one place's value is at that place.
// Libraries such as Supercluster put markers at centroids, where they can overlap, and cannot prioritize places.

const MAX_ROWS_OF_CELLS = 2 ** 26;

const comparePlaces = (a, b) => (a.level === undefined) - (b.level === undefined) || a.x - b.x || a.y - b.y;

/**
 * Return clusters, each { seed, places }, whose marker belongs at the position of the place `seed`.
 *
 * @param places Objects with `x` and `y` in pixels, and a `level` if they have a color.
 * @param spacing The [width, height] that a marker needs.
 * @param outlines Further places, which join no cluster. Each gets a marker of its own if there is room left.
 */
export function clusterPlaces(places, spacing, isUrgent, outlines = []) {
  const [groups, urgentGroups] = [new ClusterGrid(spacing), new ClusterGrid(spacing)];
  for (const place of places.toSorted(comparePlaces)) {
    const group = groups.findOrCreate(place);
    (isUrgent(place) ? urgentGroups.findOrCreate(place) : group).places.push(place);
  }
  for (const outline of outlines.toSorted(comparePlaces)) {
    if (!groups.find(outline) && !urgentGroups.find(outline)) groups.findOrCreate(outline).places.push(outline);
  }
  const otherGroups = groups.clusters.filter(group => {
    const urgentGroup = urgentGroups.find(group.seed);
    if (urgentGroup) urgentGroup.places = urgentGroup.places.concat(group.places);
    return !urgentGroup;
  });
  return [...urgentGroups.clusters, ...otherGroups];
}

/** Clusters that keep their spacing, indexed by a grid whose cells can hold only one seed each. */
class ClusterGrid {
  constructor([width, height]) {
    Object.assign(this, { width, height, clusters: [], clustersByCell: new Map() });
  }

  findCell({ x, y }) {
    return Math.floor(x / this.width) * MAX_ROWS_OF_CELLS + Math.floor(y / this.height);
  }

  /** Return a cluster whose marker would touch a marker at the place. */
  find(place) {
    const cell = this.findCell(place);
    for (const column of [0, -MAX_ROWS_OF_CELLS, MAX_ROWS_OF_CELLS]) {
      for (const row of [0, -1, 1]) {
        const cluster = this.clustersByCell.get(cell + column + row);
        const seed = cluster?.seed;
        if (seed && Math.abs(seed.x - place.x) < this.width && Math.abs(seed.y - place.y) < this.height) return cluster;
      }
    }
    return undefined;
  }

  findOrCreate(place) {
    let cluster = this.find(place);
    if (!cluster) {
      cluster = { seed: place, places: [] };
      this.clusters.push(cluster);
      this.clustersByCell.set(this.findCell(place), cluster);
    }
    return cluster;
  }
}
