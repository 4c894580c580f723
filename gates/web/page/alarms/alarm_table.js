// The table of alarms, with a button for each that the user can acknowledge.

import { renderTerm, termText } from "../rdf/term_view.js";
import { termToTimestamp } from "../rdf/terms.js";
import { ResultsTable } from "../results/results_table.js";
import { el } from "../ui/dom.js";
import { setCellContent } from "../ui/grid.js";
import { AcknowledgeAction, decideEffect } from "./acknowledge.js";
import { isOpen } from "./alarm_query.js";

const LATE_NOTE = "Raised afterwards, from readings that arrived late";
const COLUMN_OPTIONS = {
  hiddenColumns: "alarm graph unit missingSince endedAt clearedAt late",
  columnTitles: "value: Alarm value; seenAt: Seen; seenBy: Seen by",
};

/** Table for the results of ALARMS_QUERY. */
export class AlarmTable extends ResultsTable {
  constructor(results, onSort) {
    super(results, "List of alarms", onSort, new AcknowledgeAction(results));
    this.setTileOptions(COLUMN_OPTIONS);
  }

  renderCell(name, row) {
    if (name === "state") {
      const badge = el("span", { class: isOpen(row) ? "badge error" : "badge" }, row.state.value);
      const lateMark = row.late?.value === "true" && el("span", { class: "badge warning", title: LATE_NOTE }, "late");
      return el("span", { class: "alarm-state" }, badge, !isOpen(row) && renderDuration(row), lateMark);
    }
    if (name !== "value") return super.renderCell(name, row);
    // Different rules measure different things, so their values must not be rounded alike.
    return row.unit ? el("span", {}, renderTerm(row.value), ` ${termText(row.unit)}`) : renderTerm(row.value);
  }

  updateCells(entry, cells) {
    super.updateCells(entry, cells);
    const buttonCell = cells[cells.length - 1];
    const hasButton = buttonCell.childElementCount > 0;
    if (hasButton !== Boolean(decideEffect(entry.row))) setCellContent(buttonCell, this.rowAction.renderButton(entry));
  }
}

/** Render how long a cleared alarm has lasted. Its last reading may have reached the broker much later. */
function renderDuration({ since, clearedAt, endedAt = clearedAt }) {
  const seconds = Math.round((termToTimestamp(endedAt) - termToTimestamp(since)) / 1000);
  if (seconds < 0) return renderTerm(endedAt); // the sensor's clock is ahead of the broker's
  return el("span", { title: `Ended ${termText(endedAt)}` }, `after ${formatDuration(seconds)}`);
}

function formatDuration(seconds) {
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  const hours = seconds / 3600;
  return hours < 48 ? `${hours.toFixed(1)} h` : `${(hours / 24).toFixed(1)} days`;
}
