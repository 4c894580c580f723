// The SVG diagram of an overlay. Each node and link keeps its element across updates, so that changes are animated
// and the focus is preserved.

import { svg } from "./ui/dom.js";
import { bandClass, formatDelay } from "./overlay_bands.js";
import { RING_RADIUS, arcPath, layOutRing, linkPath, orderRegions, polarToPoint } from "./overlay_layout.js";

const ARC_RADIUS = RING_RADIUS + 25;
const LABEL_RADIUS = RING_RADIUS + 39;
const MAX_UPRIGHT_LABELS = 20; // with more regions, the labels are rotated
const MAX_LABEL_CHARACTERS = 18;
const LABEL_FONT = "600 15px system-ui, sans-serif"; // must match a highlighted label in overlay.css
const LABEL_HEIGHT = 30;
const MIN_LABEL_WIDTH = 80;
const MAX_NODE_RADIUS = 24;
const textMeasurer = document.createElement("canvas").getContext("2d");

/** Ring diagram of an overlay, in which one node can be highlighted by pointer or keyboard. */
export class OverlayDiagram {
  /** @param onHighlight Called with the highlighted node, or with null. */
  constructor(onHighlight) {
    this.onHighlight = onHighlight;
    this.nodeElements = new Map();
    this.linkElements = new Map();
    this.regionOrder = [];
    this.pinnedId = this.highlightedId = null;
    [this.arcLayer, this.linkLayer, this.nodeLayer] = ["arcs", "links", "nodes"].map(name => svg("g", { class: name }));
    this.element = svg(
      "svg",
      {
        class: "overlay",
        role: "group",
        "aria-label": "Overlay with a node for each relay. Use the arrow keys to move between nodes.",
        on: {
          keydown: event => this.handleKey(event),
          click: event => {
            if (event.target === this.element) this.pin(null);
          },
        },
      },
      this.arcLayer,
      this.linkLayer,
      this.nodeLayer,
    );
  }

  show({ nodes, links, isGrouped }) {
    this.regionOrder = orderRegions(nodes, links, this.regionOrder);
    const { positions, arcs, nodeSpacing } = layOutRing(nodes, this.regionOrder);
    this.ringNodes = this.regionOrder.flatMap(region => nodes.filter(node => node.region === region));
    this.element.classList.toggle("dense", links.length > 160);
    this.element.classList.toggle("grouped", isGrouped);
    setAttributes(this.element, { viewBox: computeViewBox(arcs, isGrouped) });
    const hasRegions = this.regionOrder.length > 1 || this.regionOrder[0];
    this.arcLayer.replaceChildren(
      ...(hasRegions ? arcs.flatMap(arc => drawRegionArc(arc, arcs.length, isGrouped)) : []),
    );
    const maxLinkCount = Math.max(1, ...links.map(link => link.count));
    syncElements(
      this.linkElements,
      this.linkLayer,
      links,
      link => link.key,
      () => svg("path"),
      (path, link) => {
        path.link = link;
        setAttributes(path, {
          class: `link ${bandClass(link.delayMs)}`,
          d: linkPath(positions.get(link.from), positions.get(link.to)),
          "stroke-width": isGrouped ? (1 + 7 * Math.sqrt(link.count / maxLinkCount)).toFixed(1) : null,
        });
      },
    );
    const maxNodeCount = Math.max(1, ...nodes.map(node => node.count));
    syncElements(
      this.nodeElements,
      this.nodeLayer,
      this.ringNodes,
      node => node.id,
      node => this.createNode(node),
      (group, node) => {
        const { x, y } = positions.get(node.id);
        const center = { cx: x.toFixed(1), cy: y.toFixed(1) };
        const radius = isGrouped
          ? 7 + 16 * Math.sqrt(node.count / maxNodeCount)
          : nodeRadius(node.consumers, nodeSpacing);
        group.node = node;
        group.classList.toggle("publishes", node.publishes);
        setAttributes(group, { "aria-label": describeNode(node, isGrouped) });
        setAttributes(group.firstChild, { ...center, r: radius.toFixed(1) });
        setAttributes(group.lastChild, { ...center, r: Math.max(radius, nodeSpacing / 2, 5).toFixed(1) });
      },
    );
    if (!this.nodeElements.has(this.pinnedId)) this.pinnedId = null;
    if (!this.nodeElements.has(this.highlightedId)) this.highlightedId = this.pinnedId;
    this.updateHighlight();
  }

  createNode({ id }) {
    return svg(
      "g",
      {
        class: "node",
        role: "button",
        tabindex: -1,
        "aria-pressed": "false",
        on: {
          pointerenter: () => this.highlight(id),
          pointerleave: () => this.highlight(this.pinnedId),
          focus: () => this.highlight(id),
          blur: () => this.highlight(this.pinnedId),
          click: () => this.togglePin(id),
        },
      },
      svg("circle", { class: "dot" }),
      svg("circle", { class: "hit-area" }),
    );
  }

  highlight(id) {
    this.highlightedId = id;
    this.updateHighlight();
  }

  /** Keep a node highlighted after the pointer or the focus has left it. */
  pin(id) {
    this.pinnedId = id;
    this.highlight(id);
  }

  togglePin(id) {
    this.pin(this.pinnedId === id ? null : id);
  }

  /** Emphasize the highlighted node, its links, its neighbors and their regions. */
  updateHighlight() {
    const node = this.nodeElements.get(this.highlightedId)?.node ?? null;
    const adjacentIds = new Set(node ? [node.id, ...node.links.map(([id]) => id)] : []);
    const adjacentRegions = new Set();
    this.element.classList.toggle("has-highlight", node !== null);
    for (const [id, group] of this.nodeElements) {
      group.classList.toggle("highlighted", id === this.highlightedId);
      group.classList.toggle("adjacent", adjacentIds.has(id));
      group.setAttribute("aria-pressed", String(id === this.pinnedId));
      if (adjacentIds.has(id)) adjacentRegions.add(group.node.region);
    }
    for (const path of this.linkElements.values()) {
      path.classList.toggle("highlighted", node !== null && [path.link.from, path.link.to].includes(node.id));
    }
    for (const part of this.arcLayer.children)
      part.classList.toggle("highlighted", adjacentRegions.has(part.dataset.region));
    this.updateTabStop();
    this.onHighlight(node);
  }

  /** Make exactly one node reachable by Tab: the focused one, or else the pinned one, or else the first. */
  updateTabStop() {
    const focused = [...this.nodeElements.values()].find(group => group === document.activeElement);
    const tabStop = focused ?? this.nodeElements.get(this.pinnedId) ?? this.nodeElements.get(this.ringNodes[0]?.id);
    for (const group of this.nodeElements.values()) group.setAttribute("tabindex", group === tabStop ? "0" : "-1");
  }

  handleKey(event) {
    const index = this.ringNodes.findIndex(node => this.nodeElements.get(node.id) === document.activeElement);
    if (index < 0) return;
    const count = this.ringNodes.length;
    const [next, previous] = [(index + 1) % count, (index + count - 1) % count];
    const targetIndex = {
      ArrowRight: next,
      ArrowDown: next,
      ArrowLeft: previous,
      ArrowUp: previous,
      Home: 0,
      End: count - 1,
    }[event.key];
    if (targetIndex !== undefined) this.nodeElements.get(this.ringNodes[targetIndex].id).focus();
    else if (event.key === "Enter" || event.key === " ") this.togglePin(this.ringNodes[index].id);
    else if (event.key === "Escape") this.pin(null);
    else return;
    event.preventDefault();
  }
}

/** Draw the arc outside a region's nodes, and its label. */
function drawRegionArc(arc, regionCount, isGrouped) {
  const angle = (arc.from + arc.to) / 2;
  const cosine = Math.cos(angle);
  const isRotated = regionCount > MAX_UPRIGHT_LABELS;
  const point = polarToPoint(angle, LABEL_RADIUS);
  const [x, y] = [point.x.toFixed(1), point.y.toFixed(1)];
  const [isLeft, isRight] = [cosine < -0.1, cosine > 0.1];
  const label = svg(
    "text",
    {
      x,
      y,
      "data-region": arc.region,
      "text-anchor": isRotated ? (cosine < 0 ? "end" : "start") : isLeft ? "end" : isRight ? "start" : "middle",
      "dominant-baseline": isRotated || isLeft || isRight ? "middle" : angle < 0 ? "auto" : "hanging",
      transform: isRotated
        ? `rotate(${((angle * 180) / Math.PI + (cosine < 0 ? 180 : 0)).toFixed(1)} ${x} ${y})`
        : null,
    },
    regionLabel(arc, isGrouped),
    svg("title", {}, `${arc.region || "no region"}: ${arc.count} nodes`),
  );
  return [svg("path", { class: "arc", d: arcPath(arc, ARC_RADIUS), "data-region": arc.region }), label];
}

function regionLabel({ region, count }, isGrouped) {
  const name = region || "no region";
  const truncated = name.length > MAX_LABEL_CHARACTERS ? `${name.slice(0, MAX_LABEL_CHARACTERS - 1)}\u2026` : name;
  return isGrouped ? `${truncated} \u00b7 ${count}` : truncated;
}

/** Return the smallest viewBox that contains the ring and its labels. */
function computeViewBox(arcs, isGrouped) {
  textMeasurer.font = LABEL_FONT;
  const labelWidth = Math.max(
    MIN_LABEL_WIDTH,
    ...arcs.map(arc => Math.ceil(textMeasurer.measureText(regionLabel(arc, isGrouped)).width)),
  );
  const halfWidth = LABEL_RADIUS + labelWidth;
  const halfHeight = LABEL_RADIUS + (arcs.length > MAX_UPRIGHT_LABELS ? labelWidth : LABEL_HEIGHT);
  return `${-halfWidth} ${-halfHeight} ${2 * halfWidth} ${2 * halfHeight}`;
}

/** Create, update and remove the children of `layer` so that there is one for each item. New elements are appended. */
function syncElements(elementsByKey, layer, items, keyOf, createElement, updateElement) {
  const keys = new Set(items.map(keyOf));
  for (const [key, element] of elementsByKey) {
    if (keys.has(key)) continue;
    element.remove();
    elementsByKey.delete(key);
  }
  for (const item of items) {
    const key = keyOf(item);
    let element = elementsByKey.get(key);
    if (!element) {
      element = createElement(item);
      elementsByKey.set(key, element);
      layer.append(element);
    }
    updateElement(element, item);
  }
}

/** Set the attributes that have changed, and remove those whose value is null. */
function setAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === null) element.removeAttribute(name);
    else if (element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
  }
}

/** Return a radius that grows with the logarithm of the consumers, so that a large relay does not cover its neighbors. */
function nodeRadius(consumers, nodeSpacing) {
  const minRadius = Math.max(3, Math.min(8, nodeSpacing / 2.4));
  return Math.min(
    MAX_NODE_RADIUS,
    minRadius * (1 + 0.5 * Math.log10(1 + consumers)),
    Math.max(minRadius, nodeSpacing * 0.55),
  );
}

/** Describe a node for screen readers. */
function describeNode(node, isGrouped) {
  const name = isGrouped
    ? `region ${node.region || "none"}, ${node.count} nodes`
    : `${node.id}, ${node.region ? `region ${node.region}` : "no region"}`;
  return (
    `${name}, ${node.publishes ? "publishes, " : ""}${node.consumers} consumers, ` +
    `${node.links.length} links with a mean delay of ${formatDelay(node.meanDelayMs)}`
  );
}
