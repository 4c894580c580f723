// The nodes and edges for a list of triples, and their positions.

import { rowKey } from "../rdf/terms.js";
import { forceCollide, forceLink, forceManyBody, forceSimulation, forceX, forceY } from "../vendor/d3_force.js";

const TRIPLE_VARIABLES = [
  ["subject", "predicate", "object"],
  ["s", "p", "o"],
  ["sub", "pred", "obj"],
];
const LAYOUT_STEPS = 200;
const edgeLength = ({ source, target }) => 70 + 4 * Math.max(source.degree, target.degree); // hubs need more room
const byId = (a, b) => (a.id < b.id ? -1 : 1);

/** Return the variables for the subject, the predicate and the object, or undefined. */
export const findTripleVariables = variables =>
  TRIPLE_VARIABLES.find(names => names.every(name => variables.includes(name)));

/** Return sorted `nodes` { id, term, degree } and `edges` { id, source, target, predicates }, which refer to IDs of nodes. */
export function buildGraph([subject, predicate, object], rows) {
  const [nodes, edges] = [new Map(), new Map()];
  const addNode = (id, term) => nodes.set(id, { id, term, degree: (nodes.get(id)?.degree ?? 0) + 1 });
  for (const row of new Map(rows.map(triple => [rowKey(triple, [subject, predicate, object]), triple])).values()) {
    const source = rowKey(row, [subject]);
    // A literal is identified by its subject and predicate: it stays in place when it changes, and equal values do not link things.
    const isLiteral = row[object].type === "literal";
    let target = rowKey(row, isLiteral ? [subject, predicate] : [object]);
    while (isLiteral && nodes.has(target)) target += "+";
    addNode(source, row[subject]);
    addNode(target, row[object]);
    const id = `${source} ${target}`;
    edges.set(id, { id, source, target, predicates: [...(edges.get(id)?.predicates ?? []), row[predicate]] });
  }
  return { nodes: [...nodes.values()].sort(byId), edges: [...edges.values()].sort(byId) };
}

/** Return the edges whose label would only repeat that of the edge in the other direction. */
export function findMirroredEdges(edges) {
  const listPredicates = edge => JSON.stringify(edge?.predicates.map(({ value }) => value).sort());
  const edgesById = new Map(edges.map(edge => [edge.id, edge]));
  const isMirrored = edge =>
    edge.source > edge.target &&
    listPredicates(edge) === listPredicates(edgesById.get(`${edge.target} ${edge.source}`));
  return new Set(edges.filter(isMirrored));
}

/** Return a map from IDs of nodes to [x, y]. The layout is deterministic. After a small change, only new nodes are placed. */
export function layOutGraph({ nodes, edges }, previousPositions) {
  const keptCount = nodes.filter(({ id }) => previousPositions.has(id)).length;
  const isSmallChange = keptCount > 0.7 * Math.max(nodes.length, previousPositions.size);
  const bodies = nodes.map(({ id, degree }) => {
    const [fx, fy] = (isSmallChange && previousPositions.get(id)) || [];
    return { id, degree, fx, fy };
  });
  forceSimulation(bodies)
    .stop()
    .force(
      "link",
      forceLink(edges.map(({ source, target }) => ({ source, target })))
        .id(({ id }) => id)
        .distance(edgeLength),
    )
    .force("repulsion", forceManyBody().strength(-400))
    .force("collision", forceCollide(30))
    .force("x", forceX().strength(0.04))
    .force("y", forceY().strength(0.06))
    .tick(isSmallChange && keptCount === nodes.length ? 0 : LAYOUT_STEPS);
  return new Map(bodies.map(({ id, x, y }) => [id, [x, y]]));
}
