// The layout of an overlay on a ring. The nodes of a region are adjacent, and so are regions with a low delay between
// them. Short links therefore stay near the rim, and long ones cross the middle.
//
// The layout is deterministic. The order of the regions changes only when the set of regions does, so that a
// fluctuating delay does not rearrange the diagram.

export const RING_RADIUS = 372;
const GAP_FRACTION = 0.16; // of the ring, for all gaps between regions
const UNLINKED_DELAY_MS = 1000; // assumed between regions without a link

/** Return the region names in their order around the ring. Keep `previousOrder` if it has the same regions. */
export function orderRegions(nodes, links, previousOrder = []) {
  const regions = [...new Set(nodes.map(node => node.region))].sort();
  if (regions.length === previousOrder.length && regions.every(region => previousOrder.includes(region)))
    return previousOrder;
  const delayBetween = computeRegionDelays(nodes, links, regions);
  return improveTour(nearestNeighborTour(regions, delayBetween), delayBetween);
}

/** Return a function that gives the delay of the shortest path between two regions (Floyd-Warshall). */
function computeRegionDelays(nodes, links, regions) {
  const indexByRegion = new Map(regions.map((region, index) => [region, index]));
  const indexByNode = new Map(nodes.map(node => [node.id, indexByRegion.get(node.region)]));
  const totals = regions.map(() => regions.map(() => ({ sumMs: 0, count: 0 })));
  for (const { from, to, delayMs } of links) {
    if (delayMs === null) continue;
    for (const [a, b] of [
      [from, to],
      [to, from],
    ]) {
      const total = totals[indexByNode.get(a)][indexByNode.get(b)];
      total.sumMs += delayMs;
      total.count += 1;
    }
  }
  const delays = totals.map((row, i) =>
    row.map(({ sumMs, count }, j) => (i === j ? 0 : count ? sumMs / count : UNLINKED_DELAY_MS)),
  );
  for (const via of regions.keys()) {
    for (const i of regions.keys()) {
      for (const j of regions.keys()) delays[i][j] = Math.min(delays[i][j], delays[i][via] + delays[via][j]);
    }
  }
  return (from, to) => delays[indexByRegion.get(from)][indexByRegion.get(to)];
}

/** Build a tour that starts at the first region and always continues with the nearest unvisited one. */
function nearestNeighborTour(regions, delayBetween) {
  const unvisited = new Set(regions);
  const tour = [];
  let current = null;
  while (unvisited.size) {
    let nearest = null;
    for (const region of unvisited) {
      if (nearest === null || (current !== null && delayBetween(current, region) < delayBetween(current, nearest)))
        nearest = region;
    }
    unvisited.delete(nearest);
    tour.push(nearest);
    current = nearest;
  }
  return tour;
}

/** Reverse segments of a tour while that shortens it (2-opt), then rotate it to start at the first region by name. */
function improveTour(tour, delayBetween) {
  const { length } = tour;
  const delay = (i, j) => delayBetween(tour[i % length], tour[j % length]);
  for (let pass = 0, hasImproved = true; hasImproved && pass < 50; pass += 1) {
    hasImproved = false;
    for (let start = 0; start < length - 1; start += 1) {
      for (let end = start + 1; end < length; end += 1) {
        if (start === 0 && end === length - 1) continue;
        const currentCost = delay(start + length - 1, start) + delay(end, end + 1);
        if (delay(start + length - 1, end) + delay(start, end + 1) < currentCost - 1e-9) {
          tour.splice(start, end - start + 1, ...tour.slice(start, end + 1).reverse());
          hasImproved = true;
        }
      }
    }
  }
  const firstIndex = tour.indexOf([...tour].sort()[0]);
  return [...tour.slice(firstIndex), ...tour.slice(0, firstIndex)];
}

/**
 * Place nodes on the ring, region by region.
 *
 * @returns `positions` maps node IDs to { x, y }, `arcs` has { region, from, to, count } with angles in radians, and
 *   `nodeSpacing` is the distance between adjacent nodes.
 */
export function layOutRing(nodes, regionOrder) {
  const gapAngle = regionOrder.length > 1 ? (2 * Math.PI * GAP_FRACTION) / regionOrder.length : 0;
  const nodeAngle = (2 * Math.PI - gapAngle * regionOrder.length) / Math.max(1, nodes.length);
  const positions = new Map();
  const arcs = [];
  let angle = -Math.PI / 2 + gapAngle / 2;
  for (const region of regionOrder) {
    const members = nodes.filter(node => node.region === region);
    const startAngle = angle;
    for (const node of members) {
      positions.set(node.id, polarToPoint(angle + nodeAngle / 2, RING_RADIUS));
      angle += nodeAngle;
    }
    const inset = Math.min(nodeAngle / 2, 0.02) * 0.6;
    arcs.push({
      region,
      from: startAngle + inset,
      to: angle - inset,
      count: members.reduce((sum, node) => sum + node.count, 0),
    });
    angle += gapAngle;
  }
  return { positions, arcs, nodeSpacing: nodeAngle * RING_RADIUS };
}

export const polarToPoint = (angle, radius) => ({ x: radius * Math.cos(angle), y: radius * Math.sin(angle) });

/** Return the SVG path of a link. The farther apart its ends are, the more it bends toward the center. */
export function linkPath(start, end) {
  const relativeDistance = Math.hypot(start.x - end.x, start.y - end.y) / (2 * RING_RADIUS);
  const controlFactor = 0.95 - 0.9 * relativeDistance;
  const control = { x: ((start.x + end.x) / 2) * controlFactor, y: ((start.y + end.y) / 2) * controlFactor };
  return `M${formatPoint(start)}Q${formatPoint(control)} ${formatPoint(end)}`;
}

/** Return the SVG path of an arc between two angles. */
export function arcPath({ from, to }, radius) {
  const [start, end] = [polarToPoint(from, radius), polarToPoint(to, radius)];
  return `M${formatPoint(start)}A${radius} ${radius} 0 ${to - from > Math.PI ? 1 : 0} 1 ${formatPoint(end)}`;
}

const formatPoint = ({ x, y }) => `${Number(x.toFixed(1))} ${Number(y.toFixed(1))}`;
