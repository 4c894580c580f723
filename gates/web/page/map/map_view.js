// The map view of query results. Leaflet and the modules that use it are fetched when a map first needs them.

import { findPositionColumns } from "../charts/coordinates.js";
import { DrawingView, variableChoices } from "../charts/drawing_view.js";
import { patchChildren } from "../charts/patch.js";
import { shortenText } from "../charts/text.js";
import { showDialog } from "../ui/dialog.js";
import { el, pluralize } from "../ui/dom.js";
import { Marks } from "./marks.js";
import { COORDINATE_CHOICES, PlaceReader } from "./place_reader.js";

const MAX_LISTED_PROBLEMS = 4;
const MAX_EXAMPLE_LENGTH = 40;
const STREETS_HELP =
  "By default, this page loads nothing from other servers. To show streets, the broker's operator names a server of " +
  "map tiles in the setting map.tile_url. The manual's page “Dashboards and maps” has an example.";

export class MapView extends DrawingView {
  constructor(label, settings) {
    super(label, settings);
    this.reader = new PlaceReader();
    this.map = null;
    this.hasShownCounts = false;
    this.offersDots = false;
    this.hasBeenBlank = false;
    this.frame = el("div", { class: "map-frame" });
    this.legend = el("div", { class: "map-legend", on: { click: ({ target }) => this.onLegendClick(target) } });
    this.body.classList.add("map-view");
    this.body.append(this.frame, this.legend);
    import("./leaflet/place_map.js").then(
      ({ PlaceMap }) => {
        this.createMap = isPlan => new PlaceMap(this.label, isPlan, drawing => this.extendLegend(drawing));
        this.redraw();
      },
      () => this.showNotes("The map could not be loaded. Reload the page."),
    );
  }

  draw(variables, rows) {
    if (!this.createMap) return;
    const positionColumns = findPositionColumns(variables, rows);
    const { places, isPlan, problems } = this.reader.read(rows, positionColumns, this.options.coordinates);
    const otherVariables = variables.filter(name => !positionColumns.some(column => column.variables.includes(name)));
    const marks = new Marks(places, otherVariables, rows, this.options, this.textOf);
    const isUnambiguous = positionColumns.every(({ system }) => system === "degrees");
    this.showControls(
      ["value", "Value", variableChoices(marks.columns.numbers)],
      ["unit", "Unit", variableChoices(marks.units)],
      ["coordinates", "Coordinates", isUnambiguous && !this.options.coordinates ? [] : COORDINATE_CHOICES],
    );
    this.showNotes(
      describeProblems(problems, marks),
      marks.hasOtherUnits && "Values in other units have a color only if they are beyond a limit.",
      marks.column.note,
    );
    if (isPlan) this.hasBeenBlank = false;
    this.showLegend(marks);
    if (this.map?.isPlan !== isPlan) {
      this.map?.destroy();
      this.map = this.createMap(isPlan);
      this.frame.replaceChildren(this.map.element);
    }
    this.map.show(places, marks);
  }

  showLegend(marks) {
    const entries = marks.renderLegend(this.hasShownCounts);
    const createButton = (text, attributes) => el("button", { type: "button", ...attributes }, text);
    this.offersDots ||= this.hasShownCounts || marks.hasDots;
    if (this.offersDots)
      entries.unshift(createButton("Dots", { class: "dots-switch", "aria-pressed": String(marks.hasDots) }));
    if (this.hasBeenBlank) entries.push(createButton("Add streets", { class: "add-streets" }));
    patchChildren(this.legend, entries);
  }

  /** Handle the legend's buttons. They have no listeners, because patching can turn one into the other. */
  onLegendClick(target) {
    if (target.matches(".dots-switch")) this.setOption("markers", this.options.markers === "dots" ? "" : "dots");
    if (target.matches(".add-streets")) showDialog("Add streets", el("p", {}, STREETS_HELP));
  }

  /** Add entries to the legend. They stay, because a legend that changed with the zoom would resize the map each time. */
  extendLegend({ showsCounts, isBlank }) {
    const hasNewEntry = (showsCounts && !this.hasShownCounts) || (isBlank && !this.hasBeenBlank);
    this.hasShownCounts ||= showsCounts;
    this.hasBeenBlank ||= isBlank;
    if (hasNewEntry) this.showLegend(this.map.marks);
  }

  destroy() {
    this.map?.destroy();
    super.destroy();
  }
}

/** Say how many rows are not drawn for each reason, and name one of them. */
function describeProblems(problems, marks) {
  const parts = [...problems].slice(0, MAX_LISTED_PROBLEMS).map(([reason, rows]) => {
    const [{ name }] = marks.name([{ row: rows[0] }]);
    const example = name && ` (${rows.length > 1 ? "such as " : ""}${shortenText(name, MAX_EXAMPLE_LENGTH)})`;
    return `${pluralize(rows.length, "row")} with ${reason}${example}`;
  });
  const otherRows = [...problems.values()].slice(MAX_LISTED_PROBLEMS).flat();
  if (otherRows.length) parts.push(pluralize(otherRows.length, "other row"));
  return parts.length > 0 && `Not drawn: ${parts.join("; ")}.`;
}
