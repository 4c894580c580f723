// The table of alarms, with a button for each that the user can acknowledge.

import { mayRun, mayWriteGraph } from "../api/session.js";
import { NamedRowAction } from "../dashboards/row_action.js";
import { renderTerm } from "../rdf/term_view.js";
import { ResultsTable } from "../results/results_table.js";
import { el } from "../ui/dom.js";
import { setCellContent } from "../ui/grid.js";
import { isOpen } from "./alarm_query.js";

const UPDATE_NAME = "acknowledge_alarm";
const NO_SELECTION = { range: null, terms: new Map() };
const COLUMN_OPTIONS = {
  hiddenColumns: "alarm graph clearedAt",
  columnTitles: "seenAt: Seen; seenBy: Seen by",
};

// A caller without the `run` permission can still run a named update, but needs write access to the graph.
const canAcknowledge = ({ seenAt, graph }) => !seenAt && (mayRun(UPDATE_NAME) || mayWriteGraph(graph?.value ?? ""));

/** Buttons that acknowledge an alarm. */
class AcknowledgeAction extends NamedRowAction {
  rightClass = ""; // the right depends on the row

  constructor(results) {
    super({ action: { title: "Acknowledge", run: UPDATE_NAME } }, results, () => NO_SELECTION);
  }

  renderButton(entry) {
    return canAcknowledge(entry.row) ? super.renderButton(entry) : "";
  }

  describe() {
    return { view: "alarms", name: this.name };
  }
}

/** Table for the results of ALARMS_QUERY. */
export class AlarmTable extends ResultsTable {
  constructor(results, onSort) {
    super(results, "List of alarms", onSort, new AcknowledgeAction(results));
    this.setTileOptions(COLUMN_OPTIONS);
  }

  renderCell(name, row) {
    if (name === "state") {
      const badge = el("span", { class: isOpen(row) ? "badge error" : "badge" }, row.state.value);
      return el("span", { class: "alarm-state" }, badge, super.renderCell("clearedAt", row));
    }
    // Different rules measure different things, so their values must not be rounded alike.
    return name === "value" ? renderTerm(row.value) : super.renderCell(name, row);
  }

  updateCells(entry, cells) {
    super.updateCells(entry, cells);
    const buttonCell = cells[cells.length - 1];
    const hasButton = buttonCell.childElementCount > 0;
    if (hasButton !== canAcknowledge(entry.row)) setCellContent(buttonCell, this.rowAction.renderButton(entry));
  }
}
