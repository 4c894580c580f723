// Reading of WKT and GeoJSON literals (GeoSPARQL 1.1, 10.8).
//
// A shape is { points, lines, polygons, system }. A position is [x, y], or [longitude, latitude]. A line is a list of
// positions, and a polygon is a list of rings. `system` is "degrees", "plan", or undefined if the literal does not say.

const MAX_NESTING = 20;
const MAX_COORDINATE = 1e12;
const NUMBER = /^[-+]?(\d+(\.\d*)?|\.\d+)(E[-+]?\d+)?$/;
const REFERENCE_SYSTEM = /^\s*<([^>]*)>/;
const LONGITUDE_FIRST = /\bCRS:?84h?$/i;
// WGS 84 in two and three dimensions, ETRS89, NAD83 and GDA94, which agree within a few meters.
const LATITUDE_FIRST = /\b(4326|4979|4258|4269|4283)$/;
// For each type: the member of a shape that gets its parts, and whether it has several.
const TYPES = new Map(
  Object.entries({ POINT: "points", LINESTRING: "lines", POLYGON: "polygons" }).flatMap(([type, member]) => [
    [type, { member, isMultiple: false }],
    [`MULTI${type}`, { member, isMultiple: true }],
  ]),
);

/** Error whose message completes "rows with ...". */
export class ShapeError extends Error {}

export function parseWkt(text) {
  const [prefix = "", iri] = REFERENCE_SYSTEM.exec(text) ?? [];
  const isLatitudeFirst = /EPSG/i.test(iri) && LATITUDE_FIRST.test(iri);
  const system = iri && (isLatitudeFirst || LONGITUDE_FIRST.test(iri) ? "degrees" : "plan");
  const geometry = new WktParser(text.slice(prefix.length)).parse();
  return buildShape(geometry, system, isLatitudeFirst);
}

export function parseGeoJson(text) {
  let geometry;
  try {
    geometry = JSON.parse(text);
  } catch {
    throw new ShapeError("invalid GeoJSON");
  }
  return buildShape(geometry, "degrees");
}

/** Convert a GeoJSON object to a shape, or throw a ShapeError. */
export function buildShape(root, system, isLatitudeFirst = false) {
  const shape = { points: [], lines: [], polygons: [], system };
  const readList = (list, minLength, readItem) => {
    if (!Array.isArray(list) || list.length < minLength) throw new ShapeError("too few coordinates");
    return list.map(readItem);
  };
  const readPosition = position => {
    const [first, second] = readList(position, 2, number => {
      if (typeof number === "number") return number;
      throw new ShapeError("a coordinate that is not a number");
    });
    if (Math.max(Math.abs(first), Math.abs(second)) > MAX_COORDINATE) throw new ShapeError("too large a coordinate");
    return isLatitudeFirst ? [second, first] : [first, second];
  };
  const readers = {
    points: readPosition,
    lines: line => readList(line, 2, readPosition),
    polygons: rings => readList(rings, 1, ring => readList(ring, 3, readPosition)),
  };
  const add = (geometry, depth) => {
    if (geometry === null) return;
    if (typeof geometry?.type !== "string" || depth > MAX_NESTING) throw new ShapeError("invalid GeoJSON");
    const children = geometry.type === "Feature" ? [geometry.geometry] : (geometry.geometries ?? geometry.features);
    if (Array.isArray(children)) return children.forEach(child => add(child, depth + 1));
    const { member, isMultiple } = findType(geometry.type.toUpperCase());
    const parts = readList(isMultiple ? geometry.coordinates : [geometry.coordinates], 0, part => part);
    for (const part of parts) if (part?.length !== 0) shape[member].push(readers[member](part));
  };
  add(root, 0);
  if (shape.points.length + shape.lines.length + shape.polygons.length === 0) throw new ShapeError("an empty shape");
  return shape;
}

function findType(name) {
  if (TYPES.has(name)) return TYPES.get(name);
  throw new ShapeError(`the unsupported type ${name.slice(0, 30)}`);
}

/** Parser that converts WKT to a GeoJSON object. `buildShape` checks the nesting of its coordinates. */
class WktParser {
  constructor(text) {
    this.tokens = text.toUpperCase().match(/[(),]|[^\s(),]+/g) ?? ["POINT", "EMPTY"];
    this.index = 0;
  }

  parse() {
    const geometry = this.readGeometry(0);
    this.expect(undefined);
    return geometry;
  }

  accept(token) {
    if (this.tokens[this.index] !== token) return false;
    this.index += 1;
    return true;
  }

  expect(token) {
    if (!this.accept(token)) throw new ShapeError("invalid WKT");
  }

  readGeometry(depth) {
    const [, type] = /^([A-Z]{2,30}?)(?:ZM|Z|M)?$/.exec(this.tokens[this.index++] ?? "") ?? [];
    if (!type) throw new ShapeError("invalid WKT");
    ["Z", "M", "ZM"].some(dimensions => this.accept(dimensions));
    if (type === "GEOMETRYCOLLECTION")
      return { type, geometries: this.readList(depth, () => this.readGeometry(depth + 1)) };
    const { member, isMultiple } = findType(type);
    const coordinates = this.readList(depth, () => this.readCoordinates(depth + 1));
    if (member !== "points") return { type, coordinates };
    // The points of a MULTIPOINT may have parentheses of their own.
    return { type, coordinates: isMultiple ? coordinates.map(unwrapPoint) : unwrapPoint(coordinates) };
  }

  readList(depth, readItem) {
    if (this.accept("EMPTY")) return [];
    if (depth > MAX_NESTING) throw new ShapeError("invalid WKT");
    this.expect("(");
    const items = [readItem()];
    while (this.accept(",")) items.push(readItem());
    this.expect(")");
    return items;
  }

  readCoordinates(depth) {
    const numbers = [];
    while (NUMBER.test(this.tokens[this.index])) numbers.push(Number(this.tokens[this.index++]));
    return numbers.length ? numbers : this.readList(depth, () => this.readCoordinates(depth + 1));
  }
}

const unwrapPoint = list => (list.length === 1 && Array.isArray(list[0]) ? list[0] : list);
