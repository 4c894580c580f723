// The markers in a map's view. They are buttons that share one tab stop: the arrow keys move among them.
//
// With dots, a view of many places is painted by dot_layer.js. The buttons then stand for groups of dots, and are
// invisible unless they have the focus or warn of a limit.

import { LabelPlacer, MAX_LABEL_LENGTH } from "../../charts/label_placer.js";
import { patchChildren } from "../../charts/patch.js";
import { shortenText } from "../../charts/text.js";
import { el } from "../../ui/dom.js";
import { Icon, Marker } from "../../vendor/leaflet.js";
import { clusterPlaces, countOccupiedCells } from "../clusters.js";
import { findVerticalStretch } from "../geometry.js";
import { paint, summarize } from "../marks.js";
import { DotLayer } from "./dot_layer.js";

// Sizes in pixels, as in map.css.
const [MARKER_HEIGHT, CHARACTER_WIDTH, MARKER_PADDING, GAP] = [24, 8, 10, 3];
const VIEW_MARGIN = 250; // places this far outside the view still count, so that groups stay the same while the map pans
const MAX_SPARSE_PLACES = 500; // in view
const MAX_CLOSE_MARKERS = 400; // more markers for more than MAX_SPARSE_PLACES keep twice the distance
const [DOT_SIZE, MIN_DOT_DISTANCE] = [16, 2]; // the size includes a transparent rim
const MAX_LABELED_MARKERS = 150;
const MIN_HEIGHT_FOR_LABEL = 56; // of a polygon, for a label below its marker
const MIN_LABELED_SHARE = 0.75;
const KEY_STEPS = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };

const ElementIcon = Icon.extend({
  createIcon() {
    return this.options.element;
  },
  createShadow: () => null,
});

const measureMarker = characters => Math.max(MARKER_HEIGHT, characters * CHARACTER_WIDTH + MARKER_PADDING);
const isBareOutline = ({ value, shape, position }) =>
  value === null && shape.lines.length + shape.polygons.length > 0 && position === shape.anchors.at(-1);
const isArea = ({ shape }) => shape.polygons.length > 0 && shape.points.length === 0;

export class MarkerLayer {
  /** @param onSelect Called with the places of a marker that the user activates, its position and its button. */
  constructor(map, tools, onSelect) {
    Object.assign(this, { map, tools, onSelect, markersByPosition: new Map(), buttons: [] });
    this.dots = new DotLayer(map, onSelect);
  }

  show(allPlaces, marks) {
    const size = this.map.getSize();
    const origin = this.map.getPixelBounds().min;
    const contains = ([x, y], margin = 0) =>
      x >= -margin && y >= -margin && x <= size.x + margin && y <= size.y + margin;
    const toPixel = ({ x, y }) => [x - origin.x, y - origin.y];
    const places = [];
    for (const place of allPlaces) {
      const { x, y } = this.map.project({ lng: place.position[0], lat: place.position[1] });
      place.x = x;
      place.y = y;
      const pixel = toPixel(place);
      place.isInView = contains(pixel);
      if (contains(pixel, VIEW_MARGIN)) places.push(place);
    }
    const visiblePlaces = places.filter(({ isInView }) => isInView);
    const paintsDots = marks.hasDots && visiblePlaces.length > MAX_SPARSE_PLACES;
    this.map.getContainer().classList.toggle("dots", marks.hasDots);
    this.map.getContainer().classList.toggle("painted", paintsDots);
    this.dots.show(paintsDots ? visiblePlaces.filter(place => !isArea(place)) : [], marks);
    const spacing = findSpacing(visiblePlaces, marks);
    // Shapes without a value are the background, unless the map has nothing else.
    const outlines = allPlaces.every(isBareOutline) ? [] : places.filter(isBareOutline);
    const subjects = outlines.length ? places.filter(place => !isBareOutline(place)) : places;
    const clusters = clusterPlaces(subjects, spacing, place => place.limit && place.isInView, outlines)
      .filter(({ seed }) => seed.isInView)
      .map(cluster => ({ ...cluster, summary: summarize(cluster.places) }));
    const namedClusters = clusters.filter(({ summary }) => summary.subject);
    this.showsCounts = namedClusters.length < clusters.length;
    marks.name(namedClusters.map(({ summary }) => summary.subject)).forEach(({ name }, index) => {
      namedClusters[index].name = name;
    });
    for (const cluster of clusters) {
      cluster.signs = cluster.summary.limits.map(({ sign }) => sign).join("");
      [cluster.text, cluster.total = ""] = marks.hasDots ? [""] : marks.formatMarker(cluster.places, cluster.summary);
      const width = measureMarker(Math.max(cluster.signs.length + cluster.text.length, cluster.total.length - 2));
      cluster.box = [...toPixel(cluster.seed), ...(marks.hasDots ? [DOT_SIZE, DOT_SIZE] : [width, MARKER_HEIGHT])];
    }
    if (clusters.length <= MAX_LABELED_MARKERS) {
      for (const cluster of namedClusters) cluster.isFlat = this.isInFlatPolygon(cluster.seed);
      placeLabels(clusters, { tools: this.tools, contains });
    }
    this.replaceMarkers(clusters, marks);
  }

  isInFlatPolygon({ shape, position }) {
    if (shape.polygons.length === 0) return false;
    const stretch = findVerticalStretch(shape.polygons.flat(), position);
    const [bottom, top] = stretch.map(y => this.map.project([y, position[0]]).y);
    return bottom - top < MIN_HEIGHT_FOR_LABEL;
  }

  /** Draw clusters. A marker that stays at its position keeps its element, and with it the focus. */
  replaceMarkers(clusters, marks) {
    const oldMarkers = this.markersByPosition;
    const focusedButton = this.buttons.find(button => button === document.activeElement);
    this.markersByPosition = new Map();
    for (const cluster of clusters) {
      const key = cluster.seed.position.join();
      const marker = oldMarkers.get(key) ?? this.createMarker(cluster.seed.position);
      oldMarkers.delete(key);
      this.markersByPosition.set(key, marker);
      marker.places = cluster.places;
      drawMarker(marker, cluster, marks.describe(cluster.places, cluster.summary, cluster.name));
    }
    for (const { layer } of oldMarkers.values()) layer.remove();
    this.buttons = [...this.markersByPosition.values()].map(({ button }) => button);
    if (focusedButton && !focusedButton.isConnected) this.map.getContainer().focus({ preventScroll: true });
    this.setTabStop(focusedButton?.isConnected ? focusedButton : this.buttons[0]);
  }

  createMarker([x, y]) {
    const click = event => {
      event.stopPropagation(); // a click on the map would close the popup
      const endsDrag = event.detail > 0 && this.map.dragging.moved();
      if (!endsDrag) this.onSelect(marker.places, [y, x], button);
    };
    const keydown = event => this.onKeyDown(event);
    const button = el("button", { type: "button", class: "mark", tabindex: -1, on: { click, keydown } });
    const label = el("span", { class: "label", "aria-hidden": "true" });
    const icon = new ElementIcon({ element: el("div", { class: "marker" }, button, label) });
    const layer = new Marker([y, x], { icon, interactive: false, keyboard: false, autoPanOnFocus: false });
    const marker = { layer: layer.addTo(this.map), button, label };
    return marker;
  }

  onKeyDown(event) {
    if (!(event.key in KEY_STEPS) || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    const { buttons } = this;
    const button = buttons.at((buttons.indexOf(event.currentTarget) + KEY_STEPS[event.key]) % buttons.length);
    this.setTabStop(button);
    button.focus({ preventScroll: true });
  }

  setTabStop(button) {
    if (this.tabStop) this.tabStop.tabIndex = -1;
    this.tabStop = button;
    if (button) button.tabIndex = 0;
  }

  destroy() {
    this.dots.destroy();
  }
}

/** Return the [width, height] that markers keep from each other. */
function findSpacing(visiblePlaces, marks) {
  const isSparse = visiblePlaces.length <= MAX_SPARSE_PLACES;
  if (marks.hasDots && isSparse) return [MIN_DOT_DISTANCE, MIN_DOT_DISTANCE];
  const spacing = marks.hasDots ? [DOT_SIZE, DOT_SIZE] : measureTextMarkers(visiblePlaces.length, marks);
  if (isSparse || countOccupiedCells(visiblePlaces, spacing) <= MAX_CLOSE_MARKERS) return spacing;
  return spacing.map(length => 2 * length);
}

/** Return the [width, height] that leaves room for the text of most markers. */
function measureTextMarkers(placeCount, marks) {
  const values = marks.coloredPlaces.length ? marks.extent : [];
  const signCount = marks.format.limits.length;
  // A count with two digits fits the smallest marker. A marker with a sign needs room for a total, such as "of 266".
  const countCharacters = placeCount < 1000 ? String(placeCount).length : "1.23K".length;
  const valueCharacters = values.map(value => marks.formatShortly(value).length);
  const characters = Math.max(signCount ? 3 : 2, countCharacters, ...valueCharacters);
  return [measureMarker(characters + signCount) + GAP, MARKER_HEIGHT + GAP];
}

/** Give clusters a `label` if there is room for most names. Shapes get a label wherever there is room. */
function placeLabels(clusters, viewport) {
  const namedClusters = clusters.filter(({ name }) => name);
  const placeAll = prefixLength => {
    const placer = new LabelPlacer(viewport);
    for (const { box } of clusters) placer.reserveBox(box);
    return namedClusters.map(({ name, box, isFlat }) => {
      const text = shortenText(name.slice(prefixLength), MAX_LABEL_LENGTH);
      const center = placer.reserveBeside(text, box, isFlat);
      return center && { text, offset: [center[0] - box[0], center[1] - box[1]] };
    });
  };
  const count = labels => labels.filter(Boolean).length;
  let labels = placeAll(0);
  const commonWord = /^\S+ /.exec(namedClusters[0]?.name ?? "")?.[0]; // such as "Room "
  if (count(labels) < labels.length && commonWord && namedClusters.every(({ name }) => name.startsWith(commonWord)))
    labels = placeAll(commonWord.length);
  const isCrowded = count(labels) < MIN_LABELED_SHARE * clusters.length;
  namedClusters.forEach((cluster, index) => {
    if (!isCrowded || cluster.seed.shape.points.length === 0) cluster.label = labels[index];
  });
}

function drawMarker({ button, label: labelElement }, cluster, description) {
  const { places, summary, signs, text, total, label } = cluster;
  paint(button, summary);
  button.classList.toggle("several", !summary.subject);
  button.classList.toggle("stacked", places.length > 1);
  button.classList.toggle("of-area", places.every(isArea));
  if (button.title !== description) button.title = button.ariaLabel = description;
  const sign = signs && el("span", { class: "sign" }, signs);
  if (button.textContent !== signs + text + total) {
    const secondLine = total && el("span", { class: "total" }, total);
    patchChildren(button, [sign, text && new Text(text), secondLine].filter(Boolean));
  }
  if (labelElement.textContent !== (label?.text ?? "")) labelElement.textContent = label?.text ?? "";
  labelElement.classList.toggle("of-shape", cluster.seed.shape.points.length === 0);
  if (label) labelElement.style.translate = label.offset.map(pixels => `calc(${pixels}px - 50%)`).join(" ");
}
