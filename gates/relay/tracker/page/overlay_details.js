// The details of the highlighted node, and a table of all nodes as an accessible alternative to the diagram.

import { el } from "./ui/dom.js";
import { Grid } from "./ui/grid.js";
import { bandClass, formatDelay } from "./overlay_bands.js";
import { meanPathDelay } from "./overlay_graph.js";

/** Side panel with the properties and neighbors of one node. */
export class NodeDetails {
  constructor() {
    this.element = el("section", { class: "card details", "aria-label": "Node details" });
    this.show(null);
  }

  show(node, graph) {
    if (node === null) {
      this.element.replaceChildren(
        el(
          "p",
          { class: "muted" },
          "Point at a node, or use the arrow keys, to see its links. Click a node to pin it.",
        ),
      );
      return;
    }
    const region = node.region || "no region";
    const properties = [
      graph.isGrouped ? ["Nodes", node.count] : ["Region", region],
      ["Consumers", node.consumers],
      ["Publishes", node.publishes ? "yes" : "no"],
      ["Mean link delay", formatDelay(node.meanDelayMs)],
      ["Mean path delay", formatDelay(meanPathDelay(graph, node.id))],
      ...(node.streamsUrl ? [["Stream URL", node.streamsUrl]] : []),
    ];
    this.element.replaceChildren(
      el("h2", {}, graph.isGrouped ? region : node.id),
      el("dl", {}, ...properties.flatMap(([name, value]) => [el("dt", {}, name), el("dd", {}, String(value))])),
      el("h3", {}, graph.isGrouped ? "Linked regions" : "Neighbors"),
      el(
        "ul",
        { class: "neighbors" },
        ...node.links.map(([id, delayMs]) =>
          el(
            "li",
            {},
            el("span", { class: `swatch band ${bandClass(delayMs)}`, "aria-hidden": "true" }),
            el("span", {}, id || "no region"),
            el("b", {}, formatDelay(delayMs)),
          ),
        ),
      ),
    );
  }
}

/** Collapsible table of all nodes of an overlay. */
export class NodeTable {
  constructor() {
    this.grid = new Grid("Nodes", { renderCells: row => row });
    this.grid.setColumns(
      ["Node", "Region", "Publishes", "Consumers", "Mean link delay", "Neighbors"],
      [],
      ["Consumers", "Mean link delay"],
    );
    this.element = el(
      "details",
      { on: { toggle: () => this.grid.refresh() } },
      el("summary", {}, "Show as a table"),
      this.grid.element,
    );
  }

  show(topology) {
    const rows = Object.entries(topology.nodes)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([id, node]) => {
        const links = Object.entries(node.neighbours ?? {});
        const delays = links.map(([, delayMs]) => delayMs).filter(Number.isFinite);
        const meanDelayMs = delays.length ? delays.reduce((sum, delayMs) => sum + delayMs, 0) / delays.length : null;
        return [
          id,
          node.region ?? "",
          node.publishes ? "yes" : "no",
          String(node.consumers ?? 0),
          formatDelay(meanDelayMs),
          links.map(([peer, delayMs]) => `${peer} ${formatDelay(delayMs)}`).join(", "),
        ];
      });
    this.grid.setRows(rows.length, index => rows[index]);
  }
}
