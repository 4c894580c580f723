// A Leaflet map of places, on the Earth or on a plan. The modules in this folder are loaded on demand.
//
// Leaflet's controls and string contents parse markup, which the page forbids. So these modules build such elements.

import { createZoomTools } from "../../charts/viewport.js";
import { el, pluralize, setText } from "../../ui/dom.js";
import { formatNumber } from "../../ui/format.js";
import { CRS, LeafletMap } from "../../vendor/leaflet.js";
import { findBounds, measureBounds } from "../geometry.js";
import { Background } from "./background.js";
import { MarkerLayer } from "./marker_layer.js";
import { PlacePopup } from "./place_popup.js";
import { ShapeLayer } from "./shape_layer.js";

const EARTH = { crs: CRS.EPSG3857, minZoom: 0, maxZoom: 24 };
const PLAN = { crs: CRS.Simple, minZoom: -36, maxZoom: 24 };
const FIT_PADDING = { paddingTopLeft: [32, 20], paddingBottomRight: [32, 48] }; // room for markers, labels and the attribution
const ROOMS_PADDING = { padding: [8, 20] }; // the markers of a plan's areas lie inside them
const MIN_PADDED_HEIGHT = 80; // Leaflet zooms in all the way if the padding leaves no room
const MAX_RULER_PIXELS = 80;

export class PlaceMap {
  /** @param onDraw Called after each drawing with { showsCounts, isBlank }, which the legend must explain. */
  constructor(label, isPlan, onDraw) {
    Object.assign(this, { label, isPlan, onDraw, places: [], hasView: false, isFitting: false, isMoved: false });
    this.container = el("div", { class: isPlan ? "plan" : "earth", role: "group" });
    this.map = new LeafletMap(this.container, {
      ...(isPlan ? PLAN : EARTH),
      attributionControl: false, // Leaflet's controls parse markup, which the Content-Security-Policy forbids
      zoomControl: false,
      zoomAnimation: false,
      fadeAnimation: false,
      trackResize: false,
      zoomSnap: 0.125,
    });
    this.tools = createZoomTools(
      factor => this.hasView && this.map.zoomIn(Math.log2(factor)),
      () => this.fit(),
    );
    this.ruler = el("span", { class: "map-ruler", hidden: isPlan });
    this.background = isPlan ? null : new Background(this.map);
    const footer = el("div", { class: "map-footer" }, this.ruler, this.background?.element);
    this.element = el("div", { class: "viewport" }, this.tools, this.container, footer);
    this.popup = new PlacePopup(this.map);
    const select = (...selection) => this.popup.open(...selection);
    this.shapes = new ShapeLayer(this.map, select);
    this.markers = new MarkerLayer(this.map, this.tools, select);
    // The wheel alone scrolls the page. Browsers report a pinch on a touchpad as the wheel with Ctrl.
    this.element.addEventListener("wheel", event => event.ctrlKey || event.stopPropagation(), { capture: true });
    this.map.on("movestart", () => this.isFitting || this.setMoved(true));
    this.map.on("moveend", () => this.isFitting || this.drawView());
    this.setMoved(false);
    this.resizeObserver = new ResizeObserver(() => this.resize());
    this.resizeObserver.observe(this.element);
  }

  /** Show places. The view changes only to take in a place outside it, and only until the user moves the map. */
  show(places, marks) {
    Object.assign(this, { places, marks });
    this.container.ariaLabel = `${this.label}: ${this.isPlan ? "plan" : "map"} of ${pluralize(places.length, "place")}`;
    this.bounds = findBounds(places.flatMap(({ shape }) => shape.bounds)).map(corner => corner.toReversed());
    this.element.hidden = !this.hasView && places.length === 0;
    if (!this.hasView) return this.resize();
    this.shapes.show(places);
    this.popup.update(places, marks);
    const staysStill = this.isMoved || this.popup.isOpen || places.length === 0;
    if (staysStill || this.map.getBounds().contains(this.bounds)) this.drawView();
    else this.fit();
  }

  resize() {
    if (!this.container.clientWidth || !this.container.clientHeight) return;
    if (this.hasView) this.map.invalidateSize();
    if (this.isMoved || this.popup.isOpen) return;
    const hadView = this.hasView;
    this.fit();
    if (this.hasView && !hadView) this.show(this.places, this.marks);
  }

  fit() {
    if (this.places.length === 0) return;
    const maxZoom = measureBounds(this.bounds) > 0 ? undefined : (this.background?.singlePlaceZoom ?? 0);
    const hasOnlyRooms = this.isPlan && this.places.every(({ shape }) => shape.polygons.length > 0);
    const height = this.map.getSize().y;
    const fullPadding = hasOnlyRooms ? ROOMS_PADDING : FIT_PADDING;
    const padding = height < MIN_PADDED_HEIGHT ? { padding: [32, height / 4] } : fullPadding;
    this.isFitting = true;
    this.map.fitBounds(this.bounds, { ...padding, maxZoom, animate: false });
    Object.assign(this, { isFitting: false, hasView: true });
    this.setMoved(false);
    this.drawView();
  }

  /** Note whether the user has moved the map. Until then, a finger scrolls the page. */
  setMoved(isMoved) {
    this.isMoved = isMoved;
    this.element.classList.toggle("zoomed", isMoved);
    if (isMoved || !matchMedia("(pointer: coarse)").matches) this.map.dragging.enable();
    else this.map.dragging.disable();
  }

  drawView() {
    this.markers.show(this.places, this.marks);
    this.background?.update();
    this.onDraw({ showsCounts: this.markers.showsCounts, isBlank: this.background?.isBlank });
    if (this.isPlan) return;
    const [start, end] = [0, 1].map(x => this.map.containerPointToLatLng([x, this.map.getSize().y / 2]));
    const metersPerPixel = start.distanceTo(end);
    const maxMeters = MAX_RULER_PIXELS * metersPerPixel;
    const meters = [5, 2, 1, 0.5]
      .map(factor => factor * 10 ** Math.floor(Math.log10(maxMeters)))
      .find(length => length <= maxMeters);
    this.ruler.style.setProperty("--length", `${meters / metersPerPixel}px`);
    setText(this.ruler, meters < 1000 ? `${formatNumber(meters)} m` : `${formatNumber(meters / 1000)} km`);
  }

  destroy() {
    this.resizeObserver.disconnect();
    this.background?.destroy();
    this.markers.destroy();
    this.map.off("moveend").remove();
  }
}
