// The lines and polygons of a map. Each also has a marker, which carries its value and takes the keyboard's focus.

import { Polygon, Polyline } from "../../vendor/leaflet.js";
import { measureBounds } from "../geometry.js";
import { paint, summarize } from "../marks.js";

const toLatLngs = positions => positions.map(([x, y]) => [y, x]);

export class ShapeLayer {
  /** @param onSelect Called with the places of a shape that the user clicks, and the position of the click. */
  constructor(map, onSelect) {
    Object.assign(this, { map, onSelect, pathsByShape: new Map() });
  }

  show(places) {
    this.placesByShape = Map.groupBy(
      places.filter(
        ({ shape, position }) => shape.lines.length + shape.polygons.length > 0 && position === shape.anchors.at(-1),
      ),
      ({ shape }) => shape,
    );
    for (const [shape, paths] of this.pathsByShape) {
      if (this.placesByShape.has(shape)) continue;
      for (const path of paths) path.remove();
      this.pathsByShape.delete(shape);
    }
    const newShapes = [...this.placesByShape.keys()].filter(shape => !this.pathsByShape.has(shape));
    for (const shape of newShapes) this.pathsByShape.set(shape, this.createPaths(shape));
    if (newShapes.length) this.stackPaths();
    for (const [shape, shapePlaces] of this.placesByShape) {
      for (const path of this.pathsByShape.get(shape)) paint(path.getElement(), summarize(shapePlaces));
    }
  }

  createPaths(shape) {
    const { lines, polygons } = shape;
    const options = { bubblingMouseEvents: false };
    const areas = polygons.map(rings => rings.map(toLatLngs));
    return [
      areas.length > 0 && new Polygon(areas, { ...options, className: "area" }),
      lines.length > 0 && new Polyline(lines.map(toLatLngs), { ...options, className: "line" }),
    ]
      .filter(Boolean)
      .map(path =>
        path.on("click", ({ latlng }) => this.onSelect(this.placesByShape.get(shape), latlng)).addTo(this.map),
      );
  }

  /** Put small shapes above large ones and lines above areas, so that the outline of a floor does not cover its rooms. */
  stackPaths() {
    const sizeOf = ({ polygons, bounds }) => (polygons.length ? measureBounds(bounds) : 0);
    for (const [, paths] of [...this.pathsByShape].sort(([a], [b]) => sizeOf(b) - sizeOf(a))) {
      for (const path of paths) path.bringToFront();
    }
  }
}
