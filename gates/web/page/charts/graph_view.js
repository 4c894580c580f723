// The graph view of triples: resources are circles, literals are squares, and predicates are arrows.

import { resourceHref } from "../rdf/term_view.js";
import { serializeTerm } from "../rdf/terms.js";
import { pluralize, svg } from "../ui/dom.js";
import { DrawingView, describeLimit } from "./drawing_view.js";
import { buildGraph, findMirroredEdges, findTripleVariables, layOutGraph } from "./graph_model.js";
import { LabelPlacer } from "./label_placer.js";
import { patchChildren } from "./patch.js";
import { Viewport } from "./viewport.js";

const MAX_TRIPLES = 100;
const NODE_RADIUS = 7;
const SCALE_RANGE = [0.1, 8];
const MAX_FITTED_SCALE = 1.8;
const MAX_STRETCH = 2.5; // labels are wide, so the layout is stretched to use the width
const LABEL_FRACTIONS = [0.55, 0.4, 0.7]; // of the way along an edge

export class GraphView extends DrawingView {
  constructor(label, settings) {
    super(label, settings);
    this.graph = null;
    this.positions = new Map();
    this.viewport = new Viewport(SCALE_RANGE, () => this.graph && this.drawGraph());
    this.body.classList.add("graph-view");
    this.body.append(this.viewport.element);
  }

  draw(variables, rows) {
    const tripleVariables = findTripleVariables(variables);
    const triples = rows.filter(row => tripleVariables.every(name => row[name]));
    // Beyond the limit, a few complete subjects say more than scattered triples.
    const triplesBySubject = Map.groupBy(triples, row => row[tripleVariables[0]].value);
    this.graph = buildGraph(tripleVariables, [...triplesBySubject.values()].flat().slice(0, MAX_TRIPLES));
    this.positions = layOutGraph(this.graph, this.positions);
    this.showNotes(
      describeLimit(MAX_TRIPLES, triples.length, "triples"),
      triples.length < rows.length &&
        `Not drawn: ${pluralize(rows.length - triples.length, "row")} without a complete triple.`,
    );
    this.drawGraph();
  }

  drawGraph() {
    const {
      viewport,
      graph: { nodes, edges },
    } = this;
    viewport.fit([...this.positions.values()], ([xScale, yScale]) => {
      const scale = Math.min(yScale, xScale * MAX_STRETCH, MAX_FITTED_SCALE);
      return [Math.min(xScale, scale * MAX_STRETCH), scale];
    });
    const pixelOf = id => viewport.toPixel(this.positions.get(id));
    const visibleNodes = nodes.filter(({ id }) => viewport.contains(pixelOf(id)));
    const placer = new LabelPlacer(viewport);
    for (const { id } of visibleNodes) placer.reserveCircle(pixelOf(id), NODE_RADIUS);
    // Where space is short, the best-connected nodes get their labels first, and edges last.
    const nodeElements = visibleNodes
      .sort((a, b) => b.degree - a.degree)
      .map(({ id, term }) => this.drawNode(term, pixelOf(id), placer));
    const mirroredEdges = findMirroredEdges(edges);
    const edgeParts = edges.map(edge =>
      this.drawEdge(edge, pixelOf(edge.source), pixelOf(edge.target), mirroredEdges.has(edge) ? null : placer),
    );
    patchChildren(viewport.svg, [
      svg("g", {}, ...edgeParts.map(({ arrow }) => arrow)),
      svg("g", { class: "edge-labels" }, ...edgeParts.map(({ label }) => label)),
      svg("g", {}, ...nodeElements),
    ]);
    viewport.svg.ariaLabel = `${this.label}: graph of ${pluralize(nodes.length, "node")} and ${pluralize(edges.length, "edge")}`;
  }

  drawNode(term, [x, y], placer) {
    const text = this.textOf(term);
    const children = [
      svg("title", {}, `${text}\n${serializeTerm(term)}`),
      term.type === "literal"
        ? svg("rect", { x: x - 5, y: y - 5, width: 10, height: 10, rx: 2 })
        : svg("circle", { cx: x, cy: y, r: NODE_RADIUS }),
      placer.placeBeside([text], [x, y], NODE_RADIUS),
    ];
    if (term.type !== "uri") return svg("g", { class: "node" }, ...children);
    return svg("a", { class: "node", href: resourceHref(term.value) }, ...children);
  }

  /** Return an edge's `arrow`, and with a `placer` also its `label`. */
  drawEdge({ source, target, predicates }, [x, y], [endX, endY], placer) {
    const texts = predicates.map(this.textOf);
    const [dx, dy] = [endX - x, endY - y];
    const isLoop = source === target;
    const path = isLoop
      ? "M0 0c-30 -40 30 -40 0 0"
      : `M0 0H${Math.hypot(dx, dy) - NODE_RADIUS - 2}m-7 -3.5l7 3.5l-7 3.5`;
    const transform = `translate(${x} ${y}) rotate(${(Math.atan2(dy, dx) * 180) / Math.PI})`;
    return {
      arrow: svg("path", { class: "edge", d: path, transform }, svg("title", {}, texts.join(", "))),
      label: placer?.place(texts, () =>
        isLoop ? [[x, y - 38]] : LABEL_FRACTIONS.map(fraction => [x + dx * fraction, y + dy * fraction]),
      ),
    };
  }

  destroy() {
    this.viewport.destroy();
    super.destroy();
  }
}
