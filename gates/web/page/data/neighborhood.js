// A diagram of a resource and its neighbors, with incoming links on the left and outgoing links on the right.

import { el, svg } from "../ui/dom.js";
import { requestLabel } from "../rdf/labels.js";
import { resourceHref, termText } from "../rdf/term_view.js";

const MAX_NEIGHBORS_PER_SIDE = 8;
const [WIDTH, ROW_HEIGHT, NODE_WIDTH] = [1040, 34, 210];
const EDGE_LABEL_WIDTH = 115;
const MAX_LABEL_CHARACTERS = 30;

/** Diagram of the resources that are directly linked to one resource. */
export class Neighborhood {
  constructor() {
    this.canvas = el("div", { class: "neighborhood" });
    this.overflowNote = el("p", { class: "muted" });
    this.element = el(
      "section",
      { class: "card", "aria-label": "Diagram", hidden: true },
      el("h3", {}, "Diagram"),
      this.canvas,
      this.overflowNote,
    );
  }

  /** Draw a resource, given its rows of { property, value } and the rows of { subject, property } that refer to it. */
  show(iri, outgoingRows, incomingRows) {
    const outgoing = collectNeighbors(iri, outgoingRows, "value");
    const incoming = collectNeighbors(iri, incomingRows, "subject");
    const key = JSON.stringify([iri, incoming, outgoing]);
    if (key === this.drawnKey) return;
    this.drawnKey = key;
    this.element.hidden = incoming.length + outgoing.length === 0;
    const [left, right] = [incoming.slice(0, MAX_NEIGHBORS_PER_SIDE), outgoing.slice(0, MAX_NEIGHBORS_PER_SIDE)];
    const height = Math.max(left.length, right.length, 1) * ROW_HEIGHT + 16;
    const summary = `${incoming.length} incoming and ${outgoing.length} outgoing links`;
    this.canvas.replaceChildren(
      svg(
        "svg",
        { viewBox: `0 0 ${WIDTH} ${height}`, role: "group", "aria-label": summary },
        ...left.flatMap((neighbor, index) => drawNeighbor(neighbor, 0, rowY(index, left.length, height), height, true)),
        ...right.flatMap((neighbor, index) =>
          drawNeighbor(neighbor, WIDTH - NODE_WIDTH, rowY(index, right.length, height), height, false),
        ),
        drawNode(iri, (WIDTH - NODE_WIDTH) / 2, height / 2, true),
      ),
    );
    const omittedCount = incoming.length + outgoing.length - left.length - right.length;
    this.overflowNote.textContent = omittedCount
      ? `${omittedCount} more ${omittedCount === 1 ? "is" : "are"} in the tables above.`
      : "";
  }
}

/** Return [IRI, IRIs of the linking properties] for each distinct resource in one column of the rows. */
function collectNeighbors(iri, rows, variable) {
  const propertiesByNeighbor = new Map();
  for (const row of rows) {
    const term = row[variable];
    if (term?.type !== "uri" || term.value === iri) continue;
    const properties = propertiesByNeighbor.get(term.value) ?? new Set();
    propertiesByNeighbor.set(term.value, properties.add(row.property.value));
  }
  return [...propertiesByNeighbor]
    .map(([neighbor, properties]) => [neighbor, [...properties]])
    .sort(([a], [b]) => (a < b ? -1 : 1));
}

const rowY = (index, count, height) => height / 2 + (index - (count - 1) / 2) * ROW_HEIGHT;

/** Draw a neighbor and its labeled edge to the center. */
function drawNeighbor([iri, properties], x, y, height, isLeft) {
  const [fromX, toX] = isLeft ? [NODE_WIDTH, (WIDTH - NODE_WIDTH) / 2] : [(WIDTH + NODE_WIDTH) / 2, WIDTH - NODE_WIDTH];
  // The edge is level under its label, and then curves to the center.
  const [outerX, bendX, innerX] = isLeft
    ? [fromX, fromX + EDGE_LABEL_WIDTH, toX]
    : [toX, toX - EDGE_LABEL_WIDTH, fromX];
  const middleX = (bendX + innerX) / 2;
  const pathData = `M${outerX} ${y} H${bendX} C${middleX} ${y} ${middleX} ${height / 2} ${innerX} ${height / 2}`;
  const text = svg("text", {
    class: "property",
    x: isLeft ? fromX + 4 : toX - 4,
    y: y - 4,
    "text-anchor": isLeft ? "start" : "end",
  });
  const showNames = () => {
    text.textContent = truncate(properties.map(value => termText({ type: "uri", value })).join(", "), 19);
  };
  showNames();
  for (const property of properties) requestLabel(property, showNames);
  return [svg("path", { class: "edge", d: pathData }), text, drawNode(iri, x, y, false)];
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
