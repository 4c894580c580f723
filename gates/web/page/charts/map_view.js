// The map view of query results. It needs no tile server: the coastlines are a file of the page, which is fetched when
// a map first needs them. The projection is equirectangular, and a position is [degrees east, degrees south].

import { renderTerm, resourceHref } from "../rdf/term_view.js";
import { plainValue, termToNumber } from "../rdf/terms.js";
import { showDialog } from "../ui/dialog.js";
import { el, pluralize, setText, svg } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { classifyColumns } from "./columns.js";
import { createPositionReader } from "./coordinates.js";
import { DrawingView, describeLimit, variableChoices } from "./drawing_view.js";
import { LabelPlacer } from "./label_placer.js";
import { patchChildren } from "./patch.js";
import { nameRows } from "./row_names.js";
import { findExtent, formatQuantity } from "./values.js";
import { Viewport } from "./viewport.js";

const METERS_PER_DEGREE = 111_320; // of latitude
// Scales are in pixels per degree of latitude.
const [MIN_SCALE, MAX_SCALE] = [1, 20_000_000];
const SINGLE_PLACE_SCALE = 20;
const MAX_COASTLINE_SCALE = 400; // beyond this, the coarse coastlines would put harbors into the sea
const [MARKER_RADIUS, CLUSTER_RADIUS] = [8, 11];
const MAX_DENSE_PLACES = 500; // more places are merged over twice the distance, which bounds the number of markers
const MIN_LABELED_SHARE = 0.75;
const MAX_LISTED_ROWS = 200;
const MAX_UNIT_CHOICES = 50;

export class MapView extends DrawingView {
  constructor(label, settings) {
    super(label, settings);
    this.places = null;
    this.viewport = new Viewport([MIN_SCALE, MAX_SCALE], () => this.places && this.drawPlaces());
    this.land = svg("g", { class: "land" });
    const activate = event => this.onMarkerEvent(event);
    this.markers = svg("g", { on: { click: activate, keydown: activate } });
    this.viewport.svg.append(this.land, this.markers);
    this.legend = el("div", { class: "color-legend" });
    this.ruler = el("div", { class: "map-ruler" });
    this.body.classList.add("map-view");
    this.body.append(this.viewport.element, el("div", { class: "map-footer" }, this.legend, this.ruler));
  }

  draw(variables, rows) {
    const columns = (this.columns = classifyColumns(variables, rows));
    const variable = columns.numbers.includes(this.options.value) ? this.options.value : columns.values[0];
    const unitVariable = columns.unitsByValue.get(variable) ?? columns.units[0];
    this.unitTextOf = unit => (columns.unitsByValue.has(variable) ? this.textOf(unit) : "");
    const readPosition = createPositionReader(variables, rows);
    this.places = rows.flatMap(row => {
      const position = readPosition?.(row);
      return position
        ? { row, position: [position[0], -position[1]], value: termToNumber(row[variable]), unit: row[unitVariable] }
        : [];
    });
    // Values in different units cannot share a color scale, so only one unit has colors.
    const placesByUnit = Map.groupBy(
      this.places.filter(({ value }) => value !== null),
      ({ unit }) => plainValue(unit),
    );
    const unitIds = [...placesByUnit.keys()].filter(Boolean).sort().slice(0, MAX_UNIT_CHOICES);
    this.assignColors(variable, placesByUnit.get(this.options.unit) ?? placesByUnit.get(unitIds[0] ?? "") ?? []);
    this.showControls(
      ["value", "Value", variableChoices(columns.numbers)],
      ["unit", "Unit", unitIds.map(id => [id, this.textOf(placesByUnit.get(id)[0].unit)])],
    );
    const missingCount = rows.length - this.places.length;
    this.showNotes(
      missingCount && `Not drawn: ${pluralize(missingCount, "row")} without a valid position.`,
      placesByUnit.size > 1 && "Values in other units have no color.",
    );
    this.drawPlaces();
  }

  /** Give each of these places a `level` from 0 to 1 on the color scale, and show the legend. */
  assignColors(variable, places) {
    const [min, max] = findExtent(places.map(({ value }) => value));
    for (const place of places) place.level = max > min ? (place.value - min) / (max - min) : 0.5;
    this.markers.classList.toggle("has-values", places.length > 0);
    patchChildren(
      this.legend,
      places.length === 0
        ? []
        : [
            el("span", { class: "name" }, variable),
            el("span", {}, formatNumber(min)),
            el("span", { class: "ramp" }),
            el("span", {}, formatQuantity(max, this.unitTextOf(places[0].unit))),
          ],
    );
  }

  drawPlaces() {
    const { viewport, places } = this;
    viewport.fit(
      places.map(({ position }) => position),
      keepProportions,
    );
    for (const place of places) place.pixel = viewport.toPixel(place.position);
    const visiblePlaces = places.filter(({ pixel }) => viewport.contains(pixel));
    this.clusters = clusterPlaces(visiblePlaces, (visiblePlaces.length > MAX_DENSE_PLACES ? 4 : 2) * CLUSTER_RADIUS);
    const highestPlaces = this.clusters.map(cluster =>
      cluster.reduce((a, b) => ((b.level ?? -1) > (a.level ?? -1) ? b : a)),
    );
    const names = nameRows(
      highestPlaces.map(({ row }) => row),
      this.columns,
      this.textOf,
    );
    const markers = highestPlaces.map(({ value, unit, level }, index) => ({
      ...names[index],
      value,
      level,
      quantity: value === null ? "" : formatQuantity(value, this.unitTextOf(unit)),
    }));
    const labels = this.drawLabels(markers);
    patchChildren(
      this.markers,
      markers.map((marker, index) => this.drawMarker(index, marker, labels[index])),
    );
    viewport.svg.ariaLabel = `${this.label}: map of ${pluralize(visiblePlaces.length, "row")} at ${pluralize(this.clusters.length, "marker")}`;
    this.drawRuler();
    this.drawLand();
  }

  /** Return a label or null for each marker. On a crowded map, names are shortened, or else left out. */
  drawLabels(markers) {
    const placeAll = linesOf => {
      const placer = new LabelPlacer(this.viewport);
      for (const cluster of this.clusters) placer.reserveCircle(cluster[0].pixel, radiusOf(cluster));
      return this.clusters.map((cluster, index) =>
        placer.placeBeside(linesOf(markers[index]), cluster[0].pixel, radiusOf(cluster)),
      );
    };
    const labels = placeAll(({ name, quantity }) => [name, quantity]);
    if (labels.filter(Boolean).length >= MIN_LABELED_SHARE * labels.length) return labels;
    const shortValue = ({ quantity, value, level }) => (level === undefined ? quantity : formatNumber(value));
    const commonWord = /^\S+ /.exec(markers[0].name)?.[0]; // such as "Room "
    if (commonWord && markers.every(({ name }) => name.startsWith(commonWord))) {
      const shortLabels = placeAll(marker => [marker.name.slice(commonWord.length), shortValue(marker)]);
      if (shortLabels.every(Boolean)) return shortLabels;
    }
    return placeAll(marker => [shortValue(marker) || marker.name]);
  }

  /** Draw a cluster with the name and color of its highest value. */
  drawMarker(index, { name, iri, quantity, level }, label) {
    const cluster = this.clusters[index];
    const [[x, y], radius, count] = [cluster[0].pixel, radiusOf(cluster), cluster.length];
    const description =
      [name, quantity, count > 1 && `and ${pluralize(count - 1, "more row")}`].filter(Boolean).join(", ") || "1 row";
    const circle = svg("circle", { cx: x, cy: y, r: radius, class: level !== undefined && "colored" });
    if (level !== undefined) circle.style.setProperty("--level", `${Math.round(100 * level)}%`);
    const children = [
      svg("title", {}, description),
      circle,
      count > 1 && svg("text", { class: "count", x, y: y + 3.5 }, count > 99 ? "99+" : count),
      label,
    ];
    if (iri && count === 1) return svg("a", { class: "marker", href: resourceHref(iri) }, ...children);
    return svg("g", { class: "marker", role: "button", tabindex: 0, "data-cluster": index }, ...children);
  }

  onMarkerEvent(event) {
    const cluster = this.clusters[event.target.closest("[data-cluster]")?.dataset.cluster];
    if (!cluster || (event.type === "keydown" && !["Enter", " "].includes(event.key))) return;
    event.preventDefault();
    showRows(
      this.results.variables,
      cluster.map(({ row }) => row),
    );
  }

  drawRuler() {
    const metersPerPixel = METERS_PER_DEGREE / this.viewport.camera.scale[1];
    const maxMeters = 100 * metersPerPixel;
    const meters = [5, 2, 1, 0.5]
      .map(factor => factor * 10 ** Math.floor(Math.log10(maxMeters)))
      .find(length => length <= maxMeters);
    this.ruler.style.setProperty("--length", `${meters / metersPerPixel}px`);
    setText(this.ruler, meters < 1000 ? formatQuantity(meters, "m") : formatQuantity(meters / 1000, "km"));
  }

  async drawLand() {
    const { scale } = this.viewport.camera;
    if (this.land.toggleAttribute("hidden", scale[1] > MAX_COASTLINE_SCALE)) return;
    // The coastlines are in tenths of a degree.
    this.land.setAttribute(
      "transform",
      `translate(${this.viewport.toPixel([0, 0])}) scale(${scale.map(value => value / 10)})`,
    );
    if (this.land.hasChildNodes()) return;
    const { LAND } = await import("../vendor/land.js");
    this.land.replaceChildren(svg("path", { d: LAND }));
  }

  destroy() {
    this.viewport.destroy();
    super.destroy();
  }
}

const radiusOf = cluster => (cluster.length > 1 ? CLUSTER_RADIUS : MARKER_RADIUS);

/** Reduce a scale so that a meter has the same length in both directions at the center of the map. */
function keepProportions([xScale, yScale], [, latitude]) {
  const longitudeFactor = Math.max(0.2, Math.cos((latitude * Math.PI) / 180));
  const fittingScale = Math.min(xScale / longitudeFactor, yScale);
  const scale = fittingScale === Infinity ? SINGLE_PLACE_SCALE : Math.min(fittingScale, MAX_SCALE);
  return [scale * longitudeFactor, scale];
}

/** Group places into arrays, so that the first places of any two arrays are at least `distance` pixels apart. */
function clusterPlaces(places, distance) {
  const gridWidth = 10_000; // in cells, more than any screen has
  const neighborOffsets = [0, -gridWidth, gridWidth].flatMap(offset => [offset, offset - 1, offset + 1]);
  const clustersByCell = new Map();
  for (const place of places) {
    const cell = Math.floor(place.pixel[1] / distance) * gridWidth + Math.floor(place.pixel[0] / distance);
    const isNear = cluster =>
      cluster?.[0].pixel.every((value, axis) => Math.abs(value - place.pixel[axis]) <= distance);
    const nearOffset = neighborOffsets.find(offset => isNear(clustersByCell.get(cell + offset)));
    if (nearOffset === undefined) clustersByCell.set(cell, [place]);
    else clustersByCell.get(cell + nearOffset).push(place);
  }
  return [...clustersByCell.values()];
}

function showRows(variables, rows) {
  const renderCell = term => el("td", {}, renderTerm(term));
  const table = el(
    "table",
    { on: { click: ({ target }) => target.closest("a") && table.closest("dialog").close() } },
    el("thead", {}, el("tr", {}, ...variables.map(name => el("th", { scope: "col" }, name)))),
    el(
      "tbody",
      {},
      ...rows.slice(0, MAX_LISTED_ROWS).map(row => el("tr", {}, ...variables.map(name => renderCell(row[name])))),
    ),
  );
  showDialog(
    `${pluralize(rows.length, "row")} at this marker`,
    el(
      "div",
      {},
      el("div", { class: "wide marker-rows", tabindex: 0 }, table),
      el("p", { class: "muted" }, describeLimit(MAX_LISTED_ROWS, rows.length, "rows")),
    ),
  );
}
