// A map of the places in query results. It needs no tile server: the coastlines are a file of the page, which is
// fetched when the first map is drawn. Positions are [longitude, latitude], and a scale is pixels per degree of latitude.

import { createPositionReader, isCoordinateVariable } from "./coordinates.js";
import { button, el, svg } from "../ui/dom.js";
import { requestLabel } from "../rdf/labels.js";
import { abbreviateIri, splitIri } from "../rdf/prefixes.js";
import { routeHref } from "../ui/router.js";
import { numberTicks } from "./scale.js";
import { termToNumber } from "../rdf/terms.js";

const MAX_MARKERS = 500;
const MAX_LABELED_MARKERS = 40;
const HEIGHT = 340;
const KM_PER_DEGREE = 111.32; // of latitude
const [MIN_SCALE, MAX_SCALE] = [0.8, 2_000_000]; // from the whole world to a few meters
const PAN_BUTTONS = [["\u2190", "West", 1, 0], ["\u2192", "East", -1, 0], ["\u2191", "North", 0, 1], ["\u2193", "South", 0, -1]];

/** Map with a marker for each distinct position in query results. */
export class PlaceMap {
  constructor(label) {
    this.viewport = null; // { center, scale } as chosen by the user, or null to fit all places
    this.canvas = el("div", { class: "map", on: {
      pointerdown: event => this.startDrag(event),
      wheel: event => this.handleWheel(event),
      dblclick: event => { if (!event.target.closest("a")) this.zoom(2, this.pointerPixel(event)); },
      dragstart: event => event.preventDefault(),
    } });
    this.caption = el("figcaption", { class: "muted" });
    const tool = (text, name, onClick) => button(text, onClick, { class: "quiet", "aria-label": name });
    this.resetButton = button("Show all places", () => this.setViewport(null), { class: "quiet", hidden: true });
    const toolbar = el("div", { class: "tools" },
      tool("+", "Zoom in", () => this.zoom(2)), tool("\u2212", "Zoom out", () => this.zoom(0.5)),
      ...PAN_BUTTONS.map(([arrow, name, dx, dy]) => (
        tool(arrow, name, () => this.pan(this.projection, dx * this.width / 3, dy * HEIGHT / 3)))),
      this.resetButton);
    this.element = el("figure", { hidden: true, "aria-label": `Map: ${label}` }, this.canvas, this.caption, toolbar);
    new ResizeObserver(() => { if (this.width !== this.canvas.clientWidth) this.draw(); }).observe(this.canvas);
  }

  /** Show the rows from `getAllRows()` if `sampleRows` have coordinates. The first row at a position represents it. */
  show(variables, sampleRows, getAllRows) {
    const readPosition = createPositionReader(variables, sampleRows);
    const places = new Map();
    if (readPosition) {
      for (const row of getAllRows()) {
        const position = readPosition(row);
        if (position && !places.has(position.join())) places.set(position.join(), { position, row });
      }
    }
    this.variables = variables;
    this.places = [...places.values()];
    this.element.hidden = places.size === 0;
    if (places.size) this.draw();
    else this.viewport = null;
  }

  setViewport(viewport) {
    this.viewport = viewport;
    this.resetButton.hidden = viewport === null;
    this.draw();
  }

  /** Zoom by a factor, keeping the position under `pixel` fixed. */
  zoom(factor, pixel = [this.width / 2, HEIGHT / 2]) {
    const { projection } = this;
    const scale = Math.min(MAX_SCALE, Math.max(MIN_SCALE, projection.scale * factor));
    const anchor = projection.toPosition(pixel);
    const center = projection.center.map((degrees, axis) => anchor[axis] + (degrees - anchor[axis]) * (projection.scale / scale));
    this.setViewport({ center, scale });
  }

  /** Move the map by `dx` and `dy` pixels from where a projection shows it. */
  pan({ center, scale, longitudeFactor }, dx, dy) {
    const [longitude, latitude] = [center[0] - dx / scale / longitudeFactor, center[1] + dy / scale];
    this.setViewport({ center: [Math.min(180, Math.max(-180, longitude)), Math.min(85, Math.max(-85, latitude))], scale });
  }

  pointerPixel({ clientX, clientY }) {
    const { left, top } = this.canvas.getBoundingClientRect();
    return [clientX - left, clientY - top];
  }

  /** Zoom on Ctrl and the wheel, which is also how browsers report a touchpad pinch. The wheel alone scrolls the page. */
  handleWheel(event) {
    if (!event.ctrlKey) return;
    event.preventDefault();
    this.zoom(2 ** (-event.deltaY / 100), this.pointerPixel(event));
  }

  /** Pan while the user drags with the mouse. Touch is left to scroll the page. */
  startDrag(event) {
    if (event.pointerType === "touch" || event.button !== 0) return;
    event.preventDefault();
    const { projection } = this;
    const onMove = ({ clientX, clientY }) => this.pan(projection, clientX - event.clientX, clientY - event.clientY);
    const drag = new AbortController();
    addEventListener("pointermove", onMove, { signal: drag.signal });
    for (const type of ["pointerup", "pointercancel"]) addEventListener(type, () => drag.abort(), { signal: drag.signal });
  }

  async draw() {
    this.width = this.canvas.clientWidth;
    if (!this.width || !this.places?.length) return;
    const viewport = this.viewport ?? fitViewport(this.places.map(({ position }) => position), this.width);
    const projection = this.projection = createProjection(viewport, this.width);
    const { LAND } = await import("../vendor/land.js");
    if (projection !== this.projection) return; // a newer call has taken over
    const inView = this.places.filter(({ position }) => projection.contains(position));
    const marked = inView.slice(0, MAX_MARKERS);
    this.caption.textContent = inView.length > MAX_MARKERS
      ? `${MAX_MARKERS} of ${inView.length} places are shown: zoom in to see the others.` : "";
    const focusedHref = this.canvas.contains(document.activeElement) && document.activeElement.getAttribute("href");
    const size = { viewBox: `0 0 ${this.width} ${HEIGHT}`, width: this.width, height: HEIGHT };
    const markers = marked.map(
      place => this.drawMarker(place, projection.toPixel(place.position), marked.length <= MAX_LABELED_MARKERS));
    this.canvas.replaceChildren(svg("svg", { ...size, role: "group", "aria-label": `${marked.length} places` },
      ...[0, -3600].map(shift => svg("path", { class: "land", d: LAND, transform: `${projection.transform} translate(${shift})` })),
      ...drawGraticule(projection, this.width), ...markers, drawScaleBar(projection)));
    if (focusedHref) markers.find(marker => marker.getAttribute("href") === focusedHref)?.focus({ preventScroll: true });
  }

  drawMarker({ row, position }, [x, y], hasLabel) {
    const { iri, name, value } = describeRow(this.variables, row);
    const text = svg("text", { x: x + 8, y: y + 4 });
    const setLabel = label => { text.textContent = hasLabel ? [label, value].filter(Boolean).join(" ") : ""; };
    setLabel(name);
    if (iri) requestLabel(iri, setLabel);
    const tooltip = [name, value, position.toReversed().join(", ")].filter(Boolean).join(" ");
    const children = [svg("title", {}, tooltip), svg("circle", { cx: x, cy: y, r: 5 }), text];
    return iri ? svg("a", { href: routeHref("data", { thing: iri }) }, ...children) : svg("g", {}, ...children);
  }
}

/** Pick what a marker shows of a row: its first IRI, and its last number that is not a coordinate. */
function describeRow(variables, row) {
  const iri = variables.map(variable => row[variable]).find(term => term?.type === "uri")?.value;
  const name = iri ? abbreviateIri(iri) ?? splitIri(iri)[1] : "";
  const valueVariable = variables.findLast(variable => termToNumber(row[variable]) !== null && !isCoordinateVariable(variable));
  return { iri, name, value: valueVariable ? row[valueVariable].value : "" };
}

/** Return the length of a degree of longitude relative to a degree of latitude. */
const longitudeFactorAt = latitude => Math.max(0.2, Math.cos((latitude * Math.PI) / 180));

/** Return the closest viewport that shows all positions with a margin. */
function fitViewport(positions, width) {
  const [west, south] = [0, 1].map(axis => positions.reduce((min, position) => Math.min(min, position[axis]), Infinity));
  const [east, north] = [0, 1].map(axis => positions.reduce((max, position) => Math.max(max, position[axis]), -Infinity));
  const center = [(west + east) / 2, (south + north) / 2];
  const scale = Math.min(
    (width - 160) / Math.max(0.002, (east - west) * longitudeFactorAt(center[1])),
    (HEIGHT - 60) / Math.max(0.002, north - south));
  return { center, scale };
}

/** Create an equirectangular projection for a viewport. */
function createProjection({ center, scale }, width) {
  const longitudeFactor = longitudeFactorAt(center[1]);
  const [halfWidthDegrees, halfHeightDegrees] = [width / 2 / scale / longitudeFactor, HEIGHT / 2 / scale];
  return {
    scale, longitudeFactor, center,
    toPixel: ([longitude, latitude]) => (
      [width / 2 + (longitude - center[0]) * scale * longitudeFactor, HEIGHT / 2 - (latitude - center[1]) * scale]),
    toPosition: ([x, y]) => [center[0] + (x - width / 2) / scale / longitudeFactor, center[1] - (y - HEIGHT / 2) / scale],
    contains: ([longitude, latitude]) => (
      Math.abs(longitude - center[0]) <= halfWidthDegrees && Math.abs(latitude - center[1]) <= halfHeightDegrees),
    // The coastlines are in tenths of a degree.
    transform: `translate(${width / 2} ${HEIGHT / 2}) scale(${(scale * longitudeFactor) / 10} ${scale / 10}) `
      + `translate(${-10 * center[0]} ${10 * center[1]})`,
  };
}

/** Draw lines of longitude and latitude. */
function drawGraticule({ toPixel, center, scale, longitudeFactor }, width) {
  const [halfWidthDegrees, halfHeightDegrees] = [width / scale / longitudeFactor / 2, HEIGHT / scale / 2];
  const drawLine = (from, to) => {
    const [[x1, y1], [x2, y2]] = [toPixel(from), toPixel(to)];
    return svg("line", { class: "rule", x1, y1, x2, y2 });
  };
  const [west, east] = [Math.max(-180, center[0] - halfWidthDegrees), Math.min(180, center[0] + halfWidthDegrees)];
  const [south, north] = [Math.max(-90, center[1] - halfHeightDegrees), Math.min(90, center[1] + halfHeightDegrees)];
  return [
    ...numberTicks(west, east, 6).map(longitude => drawLine([longitude, south], [longitude, north])),
    ...numberTicks(south, north, 4).map(latitude => drawLine([west, latitude], [east, latitude])),
  ];
}

function drawScaleBar({ scale }) {
  const maxKm = (120 / scale) * KM_PER_DEGREE;
  const magnitude = 10 ** Math.floor(Math.log10(maxKm));
  const km = [5, 2, 1].map(factor => factor * magnitude).find(length => length <= maxKm);
  const pixels = (km / KM_PER_DEGREE) * scale;
  return svg("g", { class: "ruler" }, svg("path", { d: `M12 ${HEIGHT - 12}h${pixels}` }),
    svg("text", { x: 12, y: HEIGHT - 18 }, km >= 1 ? `${km} km` : `${Math.round(km * 1000)} m`));
}
