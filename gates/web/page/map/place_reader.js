// The places in result rows, and the decision whether they lie on the Earth or on a plan.

import { GEOJSON_LITERAL } from "../charts/coordinates.js";
import { plainValue, termToNumber } from "../rdf/terms.js";
import { findAnchors, findBounds } from "./geometry.js";
import { ShapeError, buildShape, parseGeoJson, parseWkt } from "./shapes.js";

export const COORDINATE_CHOICES = [
  ["degrees", "Longitude and latitude"],
  ["plan", "Plan in x and y"],
];

/** Reader that parses each position once, and returns the same shape object for as long as rows have that position. */
export class PlaceReader {
  constructor() {
    this.shapesByKey = new Map();
    this.shapesByRow = new WeakMap();
  }

  /**
   * Return { places, isPlan, problems }. A place is { row, shape, position }, for each marker that a row needs.
   * `problems` maps each reason for which rows are not drawn to those rows.
   *
   * @param columns A result of `findPositionColumns`.
   * @param choice A value of COORDINATE_CHOICES. With any other, the majority of the rows decides.
   */
  read(rows, columns, choice) {
    const shapes = this.readShapes(rows, columns);
    const readable = shapes.filter(({ problem }) => !problem);
    const isChosen = COORDINATE_CHOICES.some(([value]) => value === choice);
    const isPlan = isChosen ? choice === "plan" : 2 * readable.filter(suggestsPlan).length > readable.length;
    const findProblem = ({ problem, system, fitsDegrees }) => {
      if (problem) return problem;
      if (!isChosen && system && isPlan !== (system === "plan")) return "another coordinate system than the rest";
      return !isPlan && !fitsDegrees && "coordinates outside the range of degrees";
    };
    const [places, problems] = [[], new Map()];
    shapes.forEach((shape, index) => {
      const problem = findProblem(shape);
      if (!problem) for (const position of shape.anchors) places.push({ row: rows[index], shape, position });
      else if (problems.has(problem)) problems.get(problem).push(rows[index]);
      else problems.set(problem, [rows[index]]);
    });
    return { places, isPlan, problems };
  }

  readShapes(rows, columns) {
    const columnNames = columns.flatMap(({ variables }) => variables).join();
    if (columnNames !== this.columnNames) this.shapesByRow = new WeakMap();
    this.columnNames = columnNames;
    const shapes = rows.map(row => {
      if (!this.shapesByRow.has(row)) this.shapesByRow.set(row, this.readShape(row, columns));
      return this.shapesByRow.get(row);
    });
    if (this.shapesByKey.size > 2 * rows.length) this.shapesByKey = new Map(shapes.map(shape => [shape.key, shape]));
    return shapes;
  }

  /** Return the shape in the first of the columns that has a valid one, or else { problem }. */
  readShape(row, columns) {
    const shapes = columns
      .filter(({ variables }) => variables.every(name => row[name]))
      .map(({ variables, system }) => {
        const terms = variables.map(name => row[name]);
        const key = `${system ?? terms[0].datatype} ${terms.map(plainValue).join(" ")}`;
        if (!this.shapesByKey.has(key)) this.shapesByKey.set(key, { key, ...parseTerms(terms, system) });
        return this.shapesByKey.get(key);
      });
    return shapes.find(({ problem }) => !problem) ?? shapes[0] ?? { problem: "no position" };
  }
}

const suggestsPlan = ({ system, fitsDegrees }) => (system ? system === "plan" : !fitsDegrees);

function parseTerms(terms, system) {
  try {
    const shape =
      terms.length === 2
        ? buildShape({ type: "Point", coordinates: terms.map(parseCoordinate) }, system)
        : (terms[0].datatype === GEOJSON_LITERAL ? parseGeoJson : parseWkt)(plainValue(terms[0]));
    const bounds = findBounds([shape.points, ...shape.lines, ...shape.polygons.flat()].flat());
    const fitsDegrees = bounds.every(([x, y]) => Math.abs(x) <= 180 && Math.abs(y) <= 90);
    return { ...shape, bounds, fitsDegrees, anchors: findAnchors(shape) };
  } catch (error) {
    if (error instanceof ShapeError) return { problem: error.message };
    throw error;
  }
}

/** Read a number, or a string that holds one, as is common with the WGS84 vocabulary. */
function parseCoordinate(term) {
  return termToNumber(term) ?? (/^[-+]?\d+(\.\d+)?$/.test(term.value) ? Number(term.value) : null);
}
