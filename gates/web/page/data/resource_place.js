// The map on the page of a resource that has coordinates or a shape, of its own or in a geometry that it links to.

import { isShapeLiteral } from "../charts/coordinates.js";
import { MapView } from "../map/map_view.js";
import { QueryResults } from "../results/query_results.js";
import { el, setText } from "../ui/dom.js";
import { inAnyGraph } from "./dataset_statistics.js";

const GEOMETRY_PROPERTY = /(#has(Default)?Geometry|#defaultGeometry|schema\.org\/geo)$/;
const LATITUDE_PROPERTY = /[#/:](has)?lat(itude)?$/i;
const LONGITUDE_PROPERTY = /[#/:](has)?(lon|lng|long|longitude)$/i;
const WKT_POINT = /^\s*POINT\s*\(\s*(\S+)\s+([^\s)]+)\s*\)\s*$/i;

/** Return { shape } or { lat, long } from rows of { property, value }, or null. */
function findPosition(rows) {
  const shape = rows.find(({ value }) => isShapeLiteral(value))?.value;
  if (shape) return { shape };
  const [lat, long] = [LATITUDE_PROPERTY, LONGITUDE_PROPERTY].map(
    pattern => rows.find(({ property, value }) => value.type === "literal" && pattern.test(property.value))?.value,
  );
  return lat && long ? { lat, long } : null;
}

/** Return the coordinates of a point in degrees, such as "59.913° N, 10.7468° E", or "" for any other position. */
function describePosition({ shape, lat, long }) {
  const [x, y] = (shape ? (WKT_POINT.exec(shape.value)?.slice(1) ?? []) : [long.value, lat.value]).map(parseFloat);
  if (!(Math.abs(x) <= 180 && Math.abs(y) <= 90)) return "";
  const format = (degrees, sides) => `${Number(Math.abs(degrees).toFixed(5))}° ${sides[Number(degrees < 0)]}`;
  return `${format(y, "NS")}, ${format(x, "EW")}`;
}

/** Card with the resource's place. It is hidden while there is none. */
export class ResourcePlace {
  constructor(iri) {
    Object.assign(this, { iri, rows: [], map: null, geometryProperty: undefined });
    this.geometry = new QueryResults();
    this.geometry.addEventListener("rows", () => this.render());
    this.coordinates = el("span", { class: "muted" });
    this.frame = el("div", { class: "visualization" });
    this.element = el(
      "section",
      { class: "card resource-place", "aria-label": "Place", hidden: true },
      el("div", { class: "tools" }, el("h3", { class: "spacer" }, "Place"), this.coordinates),
      this.frame,
    );
  }

  /** Look for the place in the rows of the resource's properties. */
  show(rows) {
    this.rows = rows;
    const property = rows.map(row => row.property.value).find(iri => GEOMETRY_PROPERTY.test(iri));
    if (property !== this.geometryProperty) {
      this.geometryProperty = property;
      this.geometry.stop();
      const pattern = inAnyGraph(`<${this.iri}> <${property}> ?geometry . ?geometry ?property ?value`);
      if (property) this.geometry.run(`SELECT ?property ?value { ${pattern} }`, { isLive: true });
    }
    this.render();
  }

  render() {
    const position = findPosition(this.rows) ?? findPosition(this.geometryProperty ? this.geometry.rows() : []);
    const positionKey = JSON.stringify(position);
    if (positionKey === this.positionKey) return;
    this.positionKey = positionKey;
    this.element.hidden = position === null;
    if (position === null) return;
    setText(this.coordinates, describePosition(position));
    if (!this.map) {
      this.map = new MapView("Map of the place", { isCompact: true });
      this.frame.append(this.map.element);
    }
    this.map.show(Object.keys(position), [position]);
  }

  destroy() {
    this.geometry.stop();
    this.map?.destroy();
  }
}
