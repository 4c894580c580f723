// The ways to draw query results other than as a table. Each visualization is { id, title, icon } with:
//
// - `accepts(variables, sampleRows)`: whether it can draw such results.
// - `requirement`: a sentence that says which results it can draw.
// - `create(label, { isCompact, options, onOptionsChange, sparql })`: returns
//   { element, show(variables, rows), destroy() }.
//
// `show` always gets all current rows, and the drawing depends on nothing that was shown before. So a drawing cannot
// keep deleted data. `element` fills its parent. `options` holds the user's choices as strings, for links and tiles;
// they may come from a file, so unknown values are ignored. With `isCompact`, as in a tile, there are no such controls.
//
// What a tile with a view can have is stated under `views` in clients/dashboards/schema.json.

import { MapView } from "../map/map_view.js";
import { ChartView } from "./chart_view.js";
import { classifyColumns } from "./columns.js";
import { findPositionColumns } from "./coordinates.js";
import { findTripleVariables } from "./graph_model.js";
import { GraphView } from "./graph_view.js";
import { NumberView } from "./number_view.js";

export const VISUALIZATIONS = [
  {
    id: "chart",
    title: "Chart",
    icon: "ChartLine",
    requirement: "A chart needs a column of numbers.",
    accepts: (variables, rows) => classifyColumns(variables, rows).values.length > 0,
    create: (label, settings) => new ChartView(label, settings),
  },
  {
    id: "number",
    title: "Number",
    icon: "Hash",
    requirement: "Any results can be counted.",
    accepts: () => true,
    create: (label, settings) => new NumberView(label, settings),
  },
  {
    id: "map",
    title: "Map",
    icon: "Map",
    requirement: "A map needs WKT or GeoJSON literals, the variables ?lat and ?long, or ?x and ?y.",
    accepts: (variables, rows) => rows.length > 0 && findPositionColumns(variables, rows).length > 0,
    create: (label, settings) => new MapView(label, settings),
  },
  {
    id: "graph",
    title: "Graph",
    icon: "Waypoints",
    requirement: "A graph needs CONSTRUCT, DESCRIBE, or the variables ?s, ?p and ?o.",
    accepts: (variables, rows) => rows.length > 0 && findTripleVariables(variables) !== undefined,
    create: (label, settings) => new GraphView(label, settings),
  },
];
