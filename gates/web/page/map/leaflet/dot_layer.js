// A canvas with a dot for each place, for views that have too many places to give each a button.
//
// The pointer selects single dots here. The keyboard and screen readers reach them in groups, through marker_layer.js.

import { onThemeChange } from "../../charts/colors.js";
import { el } from "../../ui/dom.js";
import { findNearest } from "../clusters.js";
import { DotRaster } from "../dot_raster.js";
import { clampLevel, paint, summarize } from "../marks.js";

const SCALE = 2; // canvas pixels for each CSS pixel, which also smooths the edges on an ordinary screen
const [MIN_RADIUS, MAX_RADIUS] = [1.25, 3]; // in CSS pixels
const COVERED_SHARE = 0.15; // of the view, if no dots overlapped
const [MOUSE_REACH, FINGER_REACH] = [6, 14];
const LEVEL_STEPS = 50;
// The palette has a color for each of these results of `summarize`.
const STYLES = [
  ...Array.from({ length: LEVEL_STEPS + 1 }, (_, step) => ({ level: step / LEVEL_STEPS, limits: [] })),
  { level: null, limits: [] },
  { level: null, limits: [{ id: "high" }] },
  { level: null, limits: [{ id: "low" }] },
];
const [PLAIN_INDEX, HIGH_INDEX, LOW_INDEX] = [1, 2, 3].map(offset => LEVEL_STEPS + offset);

export class DotLayer {
  /** @param onSelect Called with the places under a dot that the user clicks, and its position. */
  constructor(map, onSelect) {
    Object.assign(this, { map, onSelect, places: [], palette: null });
    this.canvas = el("canvas", { class: "dot-canvas", "aria-hidden": "true", hidden: true });
    map.createPane("dots").append(this.canvas);
    map.getPane("dots").classList.add("dot-pane");
    map.on("zoom viewreset", () => this.moveCanvas());
    // Dots lie above shapes, so they get a click first.
    map.getContainer().addEventListener("click", event => this.onClick(event), { capture: true });
    map.getContainer().addEventListener("mousemove", event => this.showTooltip(this.findPlacesAt(event)));
    this.removeThemeListener = onThemeChange(() => {
      this.palette = null;
      this.show(this.places, this.marks);
    });
  }

  /** Draw places, which have `x` and `y` in the map's pixels at its present zoom. */
  show(places, marks) {
    Object.assign(this, { places, marks });
    const { map, canvas } = this;
    canvas.hidden = places.length === 0;
    if (canvas.hidden) {
      canvas.width = 0; // frees its memory
      this.showTooltip([]);
      return;
    }
    const size = map.getSize();
    const origin = map.getPixelBounds().min;
    const radius = Math.sqrt((COVERED_SHARE * size.x * size.y) / (Math.PI * places.length));
    this.radius = Math.max(MIN_RADIUS, Math.min(MAX_RADIUS, radius));
    const raster = new DotRaster(SCALE * size.x, SCALE * size.y, SCALE * this.radius);
    for (const place of places) {
      const x = Math.round(SCALE * (place.x - origin.x));
      const y = Math.round(SCALE * (place.y - origin.y));
      if (place.limit) raster.add(x, y, 2, place.limit.id === "high" ? HIGH_INDEX : LOW_INDEX);
      else if (place.level === undefined) raster.add(x, y, 0, PLAIN_INDEX);
      else raster.add(x, y, 1, Math.round(clampLevel(place.level) * LEVEL_STEPS));
    }
    // A map that is hidden or outside the page has no size, and perhaps no styles.
    if (raster.width === 0 || raster.height === 0 || !canvas.isConnected) return;
    this.palette ??= this.readPalette();
    Object.assign(canvas, { width: raster.width, height: raster.height });
    canvas.getContext("2d").putImageData(raster.finish(this.palette), 0, 0);
    this.drawnView = { origin, zoom: map.getZoom() };
    this.moveCanvas();
  }

  /** Return the colors that the style sheet gives to STYLES, each as [red, green, blue]. */
  readPalette() {
    const probes = STYLES.map(style => {
      const probe = el("span", { class: "dot", hidden: true });
      paint(probe, style);
      return probe;
    });
    this.canvas.after(...probes);
    const colors = probes.map(probe => getComputedStyle(probe).color); // such as "color(srgb 0.5 0.25 1)"
    for (const probe of probes) probe.remove();
    return colors.map(color => color.split(" ").slice(1, 4)).map(parts => parts.map(part => 255 * parseFloat(part)));
  }

  /** Keep the picture on its part of the map, also during a pinch, which draws nothing until it ends. */
  moveCanvas() {
    if (!this.drawnView) return;
    const scale = this.map.getZoomScale(this.map.getZoom(), this.drawnView.zoom);
    const { x, y } = this.drawnView.origin.multiplyBy(scale).subtract(this.map.getPixelOrigin());
    this.canvas.style.transform = `translate(${x}px, ${y}px) scale(${scale / SCALE})`;
  }

  /** Return the place whose dot is nearest to the pointer, if it is within reach, followed by those that it covers. */
  findPlacesAt(event) {
    if (this.places.length === 0 || event.target.closest(".mark, .leaflet-popup")) return [];
    const pointer = this.map.mouseEventToLayerPoint(event).add(this.map.getPixelOrigin());
    const nearest = findNearest(this.places, pointer);
    const isWithin = (place, point, distance) => (place.x - point.x) ** 2 + (place.y - point.y) ** 2 <= distance ** 2;
    if (!isWithin(nearest, pointer, matchMedia("(pointer: coarse)").matches ? FINGER_REACH : MOUSE_REACH)) return [];
    return [nearest, ...this.places.filter(place => place !== nearest && isWithin(place, nearest, this.radius))];
  }

  onClick(event) {
    const places = this.findPlacesAt(event);
    if (places.length === 0 || this.map.dragging.moved()) return;
    event.stopPropagation(); // a click on the map would close the popup
    this.onSelect(places, places[0].position.toReversed());
  }

  showTooltip(places) {
    const container = this.map.getContainer();
    container.classList.toggle("over-dot", places.length > 0);
    if (places.length === 0) {
      container.removeAttribute("title");
      return;
    }
    const summary = summarize(places);
    const name = summary.subject && this.marks.name([summary.subject])[0].name;
    container.title = this.marks.describe(places, summary, name);
  }

  destroy() {
    this.removeThemeListener();
  }
}
