// Acknowledging alarms, one at a time or all that are listed.

import { fetchUpdateVariables, runNamedUpdate } from "../api/broker.js";
import { mayRun, mayWriteGraph } from "../api/session.js";
import { selectValues } from "../dashboards/bindings.js";
import { NamedRowAction } from "../dashboards/row_action.js";
import { renderRowValues } from "../dashboards/update_dialog.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, pluralize, setText } from "../ui/dom.js";
import { isMissing } from "./alarm_query.js";

const UPDATE_NAME = "acknowledge_alarm";
const NO_SELECTION = { range: null, terms: new Map() };

/**
 * Decide what the user's acknowledgment would do to an alarm: "record" that it was seen, or "end" it.
 *
 * Return null if the alarm awaits no acknowledgment, or the user may not give one.
 */
export function decideEffect(row) {
  // A caller without the `run` permission can still run a named update, but needs write access to the graph.
  if (!mayRun(UPDATE_NAME) && !mayWriteGraph(row.graph?.value ?? "")) return null;
  if (isMissing(row)) return "end";
  return row.seenAt ? null : "record";
}

/** Return whether acknowledging would end an alarm whose sensor has gone missing since the user saw `shownRow`. */
function wouldEndUnasked(results, shownRow) {
  const isSameAlarm = row => row.alarm.value === shownRow.alarm.value;
  return (
    decideEffect(shownRow) !== "end" && results.rows().some(row => isSameAlarm(row) && decideEffect(row) === "end")
  );
}

/** Buttons that acknowledge an alarm. */
export class AcknowledgeAction extends NamedRowAction {
  rightClass = ""; // the right depends on the row

  constructor(results) {
    super({ action: { title: "Acknowledge", run: UPDATE_NAME } }, results, () => NO_SELECTION);
  }

  renderButton(entry) {
    return decideEffect(entry.row) ? super.renderButton(entry) : "";
  }

  /** Always ask before an acknowledgment that ends the alarm, even if the user has approved the button. */
  async approve(text, row, rowValues, isCurrent) {
    if (decideEffect(row) !== "end") {
      const isApproved = await super.approve(text, row, rowValues, isCurrent);
      if (!isApproved || !wouldEndUnasked(this.results, row)) return isApproved;
      rowValues = rowValues.filter(([, shownText]) => shownText !== row.state.value); // that state is outdated
    }
    const warning = "Its sensor is missing, so this ends the alarm and sends the all-clear.";
    return confirmDialog({
      title: "Acknowledge and end this alarm?",
      content: [renderRowValues(rowValues), el("p", { class: "notice warning" }, warning)],
      action: "Confirm",
      isDestructive: true,
    });
  }

  describe() {
    return { view: "alarms", name: this.name };
  }
}

/**
 * Choose the listed entries that one click acknowledges.
 *
 * An alarm whose sensor is missing would end, so such alarms are never acknowledged together with others.
 */
export function chooseEntries(entries) {
  const listed = entries.filter(({ state }) => state !== "removed");
  const entriesByEffect = Map.groupBy(listed, ({ row }) => decideEffect(row));
  return entriesByEffect.get("record") ?? entriesByEffect.get("end") ?? [];
}

/** Acknowledge the alarms of some entries, after one confirmation. Closing the dialog stops the work. */
export function acknowledgeEntries(entries, results) {
  const remainingRows = new Map(entries.map(entry => [entry, entry.row]));
  const endsAlarms = entries.some(({ row }) => decideEffect(row) === "end");
  const warning = "Their sensors are missing, so this ends the alarms and sends the all-clear.";
  const progress = el("p", { class: "muted" }, "This records that you have seen the listed alarms.");
  const onSubmit = async () => {
    const signature = await fetchUpdateVariables(UPDATE_NAME);
    for (const [entry, row] of remainingRows) {
      if (!progress.isConnected) return;
      if (entry.state !== "removed" && !wouldEndUnasked(results, row))
        await runNamedUpdate(UPDATE_NAME, selectValues(signature, results.variables, row, NO_SELECTION));
      remainingRows.delete(entry); // after an error, the next click continues here
      setText(progress, `${pluralize(remainingRows.size, "alarm")} left.`);
    }
  };
  confirmDialog({
    title: `Acknowledge ${pluralize(entries.length, "alarm")}?`,
    content: [progress, endsAlarms && el("p", { class: "notice warning" }, warning)],
    action: "Confirm",
    isDestructive: endsAlarms,
    onSubmit,
  });
}
