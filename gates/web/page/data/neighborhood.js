// A diagram of a resource and its neighbors, with incoming links on the left and outgoing links on the right. Where
// that has no room, as on a phone, the incoming links are above the resource and the outgoing links below. A
// neighbor with links in both directions is drawn once, among the outgoing ones, and arrows mark the links that come back.

import { el, pluralize, setText, statusLine, svg } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { requestLabel } from "../rdf/labels.js";
import { RDF_TYPE } from "../rdf/query_writer.js";
import { resourceHref, termText } from "../rdf/term_view.js";
import { openPropertyGraph } from "./property_graph.js";

const MAX_NEIGHBORS_PER_SIDE = 8;
const [WIDTH, ROW_HEIGHT, NODE_WIDTH] = [1040, 34, 210];
const EDGE_LABEL_WIDTH = 115;
const MAX_LABEL_CHARACTERS = 30;
const MAX_EDGE_CHARACTERS = 19;
const MIN_WIDE_PIXELS = 800;
const [COLUMN_WIDTH, COLUMN_ROW_HEIGHT, COLUMN_INDENT] = [260, 48, 40];

/** Diagram of the resources that are directly linked to one resource. */
export class Neighborhood {
  constructor() {
    this.canvas = el("div", { class: "neighborhood" });
    this.overflowNote = el("p", { class: "muted" });
    this.status = statusLine();
    this.graphButtons = el("div", { class: "tools property-graphs" });
    this.element = el(
      "section",
      { class: "card", "aria-label": "Diagram", hidden: true },
      el("h3", {}, "Diagram"),
      this.canvas,
      this.overflowNote,
      this.graphButtons,
      this.status.element,
    );
    // A change of the layout inside the observer's callback is an error.
    new ResizeObserver(() => requestAnimationFrame(() => this.draw())).observe(this.canvas);
  }

  /** Draw a resource, given its rows of { property, value } and the rows of { subject, property } that refer to it. */
  show(iri, outgoingRows, incomingRows) {
    this.iri = iri;
    const outgoing = collectNeighbors(iri, outgoingRows, "value");
    const incoming = collectNeighbors(iri, incomingRows, "subject");
    this.outgoing = [...outgoing].map(([neighbor, properties]) => [
      neighbor,
      listLinks(properties, incoming.get(neighbor)),
    ]);
    this.incoming = [...incoming]
      .filter(([neighbor]) => !outgoing.has(neighbor))
      .map(([neighbor, properties]) => [neighbor, listLinks(properties)]);
    this.element.hidden = this.incoming.length + this.outgoing.length === 0;
    this.draw();
  }

  draw() {
    const { iri, incoming, outgoing } = this;
    const isNarrow = this.canvas.clientWidth < MIN_WIDE_PIXELS;
    const key = JSON.stringify([iri, incoming, outgoing, isNarrow]);
    if (!iri || key === this.drawnKey) return;
    this.drawnKey = key;
    const [left, right] = [incoming.slice(0, MAX_NEIGHBORS_PER_SIDE), outgoing.slice(0, MAX_NEIGHBORS_PER_SIDE)];
    const { width, height, shapes } = (isNarrow ? drawColumn : drawRow)(iri, left, right);
    const summary = pluralize(incoming.length + outgoing.length, "linked resource");
    const attributes = { viewBox: `0 0 ${width} ${height}`, width, role: "group", "aria-label": summary };
    this.canvas.replaceChildren(svg("svg", attributes, ...shapes));
    const omittedCount = incoming.length + outgoing.length - left.length - right.length;
    this.overflowNote.textContent = omittedCount
      ? `${omittedCount} more ${omittedCount === 1 ? "is" : "are"} in the tables above.`
      : "";
    this.offerGraphs([...left, ...right].flatMap(([, links]) => links.map(({ property }) => property)));
  }

  /** Offer the whole graph of each property, because the diagram ends at the neighbors. */
  offerGraphs(properties) {
    const buttons = [...new Set(properties)]
      .filter(property => property !== RDF_TYPE)
      .sort()
      .map(property => {
        const open = () => openPropertyGraph(property).catch(error => this.status.show(error.message, true));
        const control = labeledButton("Waypoints", "", open, { class: "quiet" });
        const showName = () => setText(control.lastChild, `Graph of ${termText({ type: "uri", value: property })}`);
        showName();
        requestLabel(property, showName);
        return control;
      });
    this.graphButtons.replaceChildren(...buttons);
  }
}

/** Return a sorted map from each resource in one column of the rows to the set of the properties that link it. */
function collectNeighbors(iri, rows, variable) {
  const propertiesByNeighbor = new Map();
  for (const row of rows) {
    const term = row[variable];
    if (term?.type !== "uri" || term.value === iri) continue;
    const properties = propertiesByNeighbor.get(term.value) ?? new Set();
    propertiesByNeighbor.set(term.value, properties.add(row.property.value));
  }
  return new Map([...propertiesByNeighbor].sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Return { property, arrow } for each link with a neighbor. `reverseProperties` point against the side's direction. */
function listLinks(properties, reverseProperties = new Set()) {
  return [...new Set([...properties, ...reverseProperties])].map(property => {
    if (!reverseProperties.has(property)) return { property, arrow: "" };
    return { property, arrow: properties.has(property) ? "↔ " : "← " };
  });
}

/** Draw the neighbors on both sides of a resource. Return { width, height, shapes }. */
function drawRow(iri, left, right) {
  const height = Math.max(left.length, right.length, 1) * ROW_HEIGHT + 16;
  const shapes = [
    ...left.flatMap((neighbor, index) => drawNeighbor(neighbor, 0, rowY(index, left.length, height), height, true)),
    ...right.flatMap((neighbor, index) =>
      drawNeighbor(neighbor, WIDTH - NODE_WIDTH, rowY(index, right.length, height), height, false),
    ),
    drawNode(iri, (WIDTH - NODE_WIDTH) / 2, height / 2, true),
  ];
  return { width: WIDTH, height, shapes };
}

/** Draw the neighbors above and below a resource, each under the name of its link. Return { width, height, shapes }. */
function drawColumn(iri, above, below) {
  const findY = index => index * COLUMN_ROW_HEIGHT + ROW_HEIGHT;
  const centerY = findY(above.length);
  const shapes = [...above, null, ...below].flatMap((neighbor, index) => {
    if (!neighbor) return [];
    const y = findY(index);
    return [
      svg("path", { class: "edge", d: `M${COLUMN_INDENT / 2} ${centerY} V${y} H${COLUMN_INDENT}` }),
      drawPropertyNames(neighbor[1], { x: COLUMN_INDENT + 4, y: y - ROW_HEIGHT / 2 }, MAX_LABEL_CHARACTERS),
      drawNode(neighbor[0], COLUMN_INDENT, y, false),
    ];
  });
  const height = findY(above.length + below.length) + ROW_HEIGHT / 2;
  return { width: COLUMN_WIDTH, height, shapes: [...shapes, drawNode(iri, 1, centerY, true)] };
}

const rowY = (index, count, height) => height / 2 + (index - (count - 1) / 2) * ROW_HEIGHT;

/** Draw a neighbor and its labeled edge to the center. */
function drawNeighbor([iri, links], x, y, height, isLeft) {
  const [fromX, toX] = isLeft ? [NODE_WIDTH, (WIDTH - NODE_WIDTH) / 2] : [(WIDTH + NODE_WIDTH) / 2, WIDTH - NODE_WIDTH];
  // The edge is level under its label, and then curves to the center.
  const [outerX, bendX, innerX] = isLeft
    ? [fromX, fromX + EDGE_LABEL_WIDTH, toX]
    : [toX, toX - EDGE_LABEL_WIDTH, fromX];
  const middleX = (bendX + innerX) / 2;
  const pathData = `M${outerX} ${y} H${bendX} C${middleX} ${y} ${middleX} ${height / 2} ${innerX} ${height / 2}`;
  const position = { x: isLeft ? fromX + 4 : toX - 4, y: y - 4, "text-anchor": isLeft ? "start" : "end" };
  return [
    svg("path", { class: "edge", d: pathData }),
    drawPropertyNames(links, position, MAX_EDGE_CHARACTERS),
    drawNode(iri, x, y, false),
  ];
}

function drawPropertyNames(links, position, maxLength) {
  const text = svg("text", { class: "property", ...position });
  const title = svg("title"); // the tooltip, which is not cut off
  const showNames = () => {
    const names = links.map(({ property, arrow }) => arrow + termText({ type: "uri", value: property })).join(", ");
    text.textContent = truncate(names, maxLength);
    title.textContent = names;
  };
  showNames();
  for (const { property } of links) requestLabel(property, showNames);
  return svg("g", {}, title, text);
}

function drawNode(iri, x, y, isCenter) {
  const name = termText({ type: "uri", value: iri });
  const text = svg(
    "text",
    { x: x + NODE_WIDTH / 2, y: y + 4, "text-anchor": "middle" },
    truncate(name, MAX_LABEL_CHARACTERS),
  );
  const box = svg("rect", { x, y: y - ROW_HEIGHT / 2 + 4, width: NODE_WIDTH, height: ROW_HEIGHT - 8, rx: 4 });
  const title = svg("title", {}, name); // the tooltip and the accessible name, which are not cut off
  const children = [title, box, text];
  const node = isCenter
    ? svg("g", { class: "center" }, ...children)
    : svg("a", { href: resourceHref(iri) }, ...children);
  requestLabel(
    iri,
    label => {
      text.textContent = truncate(label, MAX_LABEL_CHARACTERS);
      title.textContent = label;
    },
    node,
  );
  return node;
}

const truncate = (text, maxLength) => (text.length > maxLength ? `${text.slice(0, maxLength - 1)}\u2026` : text);
