// Conversion of the tracker's topology to a graph for drawing. A large overlay is grouped by region.

export const MAX_NODES = 256; // also the maximum number of regions
// Relays choose their own region names, so there can be any number. The smallest regions are merged under this name.
const OTHER_REGIONS = "other regions";

/**
 * Build { nodes, links, total, isGrouped } from a response of /topology.
 *
 * A node is { id, region, consumers, publishes, streamsUrl, count, links: [[id, delayMs], ...], meanDelayMs }, and a
 * link is { key, from, to, delayMs, count }. Delays are one-way, and null if they have not been measured.
 */
export function buildGraph(topology, maxNodes = MAX_NODES) {
  const nodesById = new Map(Object.entries(topology.nodes ?? {}));
  const links = new Map();
  for (const [id, node] of nodesById) {
    for (const [peer, delayMs] of Object.entries(node.neighbours ?? {})) {
      if (peer !== id && nodesById.has(peer)) addLink(links, ...[id, peer].sort(), validDelay(delayMs));
    }
  }
  const nodes = [...nodesById].map(([id, node]) => ({
    id,
    region: node.region ?? "",
    consumers: node.consumers ?? 0,
    streamsUrl: node.streams_at ?? "",
    publishes: node.publishes === true,
    count: 1,
  }));
  const graph = attachLinks(nodes.sort(compareByRegionAndId), [...links.values()]);
  graph.total = { nodes: nodes.length, links: links.size, consumers: sum(nodes.map(node => node.consumers)) };
  return nodes.length > maxNodes ? groupByRegion(graph, maxNodes) : { ...graph, isGrouped: false };
}

/** Merge each region into one node, and all links between two regions into one link with their mean delay. */
function groupByRegion({ nodes, links, total }, maxRegions) {
  const largestFirst = [...Map.groupBy(nodes, node => node.region)].sort(([, a], [, b]) => b.length - a.length);
  const namedRegions = new Set(
    largestFirst.slice(0, largestFirst.length > maxRegions ? maxRegions - 1 : maxRegions).map(([region]) => region),
  );
  const regionByNode = new Map(
    nodes.map(node => [node.id, namedRegions.has(node.region) ? node.region : OTHER_REGIONS]),
  );
  const regionLinks = new Map();
  for (const link of links) {
    const [from, to] = [regionByNode.get(link.from), regionByNode.get(link.to)].sort();
    if (from !== to) addLink(regionLinks, from, to, link.delayMs);
  }
  const regionNodes = [...Map.groupBy(nodes, node => regionByNode.get(node.id))].map(([region, members]) => ({
    id: region,
    region,
    consumers: sum(members.map(node => node.consumers)),
    streamsUrl: "",
    publishes: members.some(node => node.publishes),
    count: members.length,
  }));
  return { ...attachLinks(regionNodes.sort(compareByRegionAndId), [...regionLinks.values()]), total, isGrouped: true };
}

/** Add a link, or merge its delay into the mean of an existing link between the same nodes. */
function addLink(links, from, to, delayMs) {
  const key = JSON.stringify([from, to]);
  const link = links.get(key) ?? { key, from, to, count: 0, measurementCount: 0, delayMs: null };
  link.count += 1;
  if (delayMs !== null) {
    link.delayMs = ((link.delayMs ?? 0) * link.measurementCount + delayMs) / (link.measurementCount + 1);
    link.measurementCount += 1;
  }
  links.set(key, link);
}

/** Give each node its links, the fastest first, and their mean delay. */
function attachLinks(nodes, links) {
  const linksByNode = new Map(nodes.map(node => [node.id, []]));
  for (const { from, to, delayMs } of links) {
    linksByNode.get(from).push([to, delayMs]);
    linksByNode.get(to).push([from, delayMs]);
  }
  for (const node of nodes) {
    node.links = linksByNode
      .get(node.id)
      .sort(([idA, delayA], [idB, delayB]) => (delayA ?? Infinity) - (delayB ?? Infinity) || (idA < idB ? -1 : 1));
    node.meanDelayMs = mean(node.links.map(([, delayMs]) => delayMs).filter(delayMs => delayMs !== null));
  }
  return { nodes, links };
}

/** Return the mean delay of the shortest paths from a node (Dijkstra), or null if it reaches no other node. */
export function meanPathDelay({ nodes, links }, sourceId) {
  const linksByNode = new Map(nodes.map(node => [node.id, node.links]));
  const distances = new Map([[sourceId, 0]]);
  const visited = new Set();
  while (visited.size < distances.size) {
    let nearest = null;
    for (const [id, distance] of distances) {
      if (!visited.has(id) && (nearest === null || distance < distances.get(nearest))) nearest = id;
    }
    visited.add(nearest);
    for (const [id, delayMs] of linksByNode.get(nearest) ?? []) {
      const distance = distances.get(nearest) + (delayMs ?? 0);
      if (!visited.has(id) && distance < (distances.get(id) ?? Infinity)) distances.set(id, distance);
    }
  }
  distances.delete(sourceId);
  return links.length ? mean([...distances.values()]) : null;
}

const compareByRegionAndId = (a, b) => (a.region < b.region ? -1 : a.region > b.region ? 1 : a.id < b.id ? -1 : 1);
const validDelay = value => (typeof value === "number" && Number.isFinite(value) && value >= 0 ? value : null);
const sum = values => values.reduce((total, value) => total + value, 0);
const mean = values => (values.length ? sum(values) / values.length : null);
