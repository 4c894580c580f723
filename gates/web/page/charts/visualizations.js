// The ways to draw query results other than as a table. Each visualization is { id, title, icon } with:
//
// - `accepts(variables, sampleRows)`: whether it can draw such results.
// - `requirement`: a sentence that says which results it can draw.
// - `create(label, { isCompact, options, onOptionsChange })`: returns { element, show(variables, rows), destroy() }.
//
// `show` always gets all current rows, and the drawing depends on nothing that was shown before. So a drawing cannot
// keep deleted data. `element` fills its parent. `options` holds the user's choices as strings, for links and tiles;
// they may come from a file, so unknown values are ignored. With `isCompact`, as in a tile, there are no such controls.

import { termText } from "../rdf/term_view.js";
import { termToNumber } from "../rdf/terms.js";
import { Chart } from "./chart.js";
import { createPositionReader } from "./coordinates.js";
import { PlaceMap } from "./map.js";
import { SeriesBuilder } from "./series.js";

export const VISUALIZATIONS = [
  {
    id: "chart", title: "Chart", icon: "ChartLine", requirement: "A chart needs a column of numbers.",
    accepts: (variables, rows) => rows.some(row => variables.some(name => termToNumber(row[name]) !== null)),
    create(label) {
      const chart = new Chart(label);
      const show = (variables, rows) => {
        const series = new SeriesBuilder(false, termText);
        series.addRows(variables, rows);
        chart.show(series.sortedSeries(), { isScatter: series.isScatter });
      };
      return { element: chart.element, show, destroy: () => chart.element.remove() };
    },
  },
  {
    id: "map", title: "Map", icon: "Map", requirement: "A map needs WKT points, or the variables ?lat and ?long.",
    accepts: (variables, rows) => createPositionReader(variables, rows) !== null,
    create(label) {
      const map = new PlaceMap(label);
      return { element: map.element, show: (variables, rows) => map.show(variables, rows, () => rows), destroy: () => map.element.remove() };
    },
  },
  {
    id: "number", title: "Number", icon: "Hash", requirement: "", accepts: () => true,
    create() {
      const element = document.createElement("h2");
      const show = (variables, rows) => {
        const term = rows.length === 1 && variables.map(name => rows[0][name]).find(value => termToNumber(value) !== null);
        element.textContent = term ? termText(term) : rows.length;
      };
      return { element, show, destroy: () => element.remove() };
    },
  },
];
