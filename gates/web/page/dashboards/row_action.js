// The button in each row of a table, which runs the tile's update with that row's values.
//
// Whoever wrote the dashboard chose the update, but the viewer's rights apply. So the viewer sees the update before its
// first use in this browser, and again after any change to it, to the button's text, or to the query behind the rows.

import { confirmDialog } from "../ui/dialog.js";
import { button, el } from "../ui/dom.js";
import { loadValue, saveValue } from "../ui/storage.js";
import { showToast } from "../ui/toast.js";
import { bindUpdate } from "./bindings.js";
import { isOutcomeUnknown, randomHex, sendWithRetries } from "./retried_update.js";

const APPROVED_KEY = "approved-actions";
const MAX_APPROVED_ACTIONS = 100;
const PAUSE_AFTER_SUCCESS_MS = 1500; // so that an impatient second click does not repeat the update

const isRepeatedClick = event => event.detail > 1;
const loadApprovedActions = () => [loadValue(APPROVED_KEY) ?? []].flat();

/** Render the values in the row of a button, as the table shows them. */
function renderRowValues(control) {
  const headings = control.closest("table").tHead.rows[0].cells;
  const cells = [...control.closest("tr").cells].filter(cell => cell.textContent && !cell.contains(control));
  const items = cells.flatMap(cell => [
    el("dt", {}, headings[cell.cellIndex].textContent),
    el("dd", {}, cell.textContent),
  ]);
  return el("dl", { class: "row-values" }, ...items);
}

/** Buttons for the `action` of a tile's definition. */
export class RowAction {
  /** @param getSelection Returns the dashboard's selection, as in bindings.js. */
  constructor({ action, sparql }, results, getSelection) {
    Object.assign(this, { ...action, results, getSelection });
    this.identity = JSON.stringify([action.title, action.update, sparql]);
    this.busyEntries = new WeakSet();
    this.unansweredRequests = new Map(); // entry -> { sparql, key }
  }

  /** Render the button for an entry of the results. */
  renderButton(entry) {
    const onClick = async event => {
      // While the tile loads, its rows are still those of the previous selection.
      const isOutdated = entry.state === "removed" || this.results.state === "running";
      if (isRepeatedClick(event) || isOutdated || this.busyEntries.has(entry)) return;
      this.busyEntries.add(entry);
      try {
        await this.run(entry, control);
      } catch (error) {
        showToast(`“${this.title}” was not run. ${error.message}`);
      } finally {
        this.busyEntries.delete(entry);
        control.removeAttribute("aria-disabled");
      }
    };
    const control = button(this.title, onClick, { class: "row-action needs-update" });
    return control;
  }

  async run(entry, control) {
    const sparql = bindUpdate(this.update, this.results.variables, entry.row, this.getSelection());
    if (!(await this.approve(sparql, control))) return;
    // A request without a response is repeated as it was, also if it has changed the row or the rows were reloaded.
    const [earlierEntry, request = { sparql, key: randomHex(16) }] =
      [...this.unansweredRequests].find(([other, earlier]) => other === entry || earlier.sparql === sparql) ?? [];
    this.unansweredRequests.delete(earlierEntry);
    control.setAttribute("aria-disabled", "true");
    try {
      const { hasChanged } = await sendWithRetries(request.sparql, request.key);
      showToast(`${this.title}: ${hasChanged ? "done" : "nothing changed"}.`);
      await new Promise(resolve => setTimeout(resolve, PAUSE_AFTER_SUCCESS_MS));
    } catch (error) {
      if (earlierEntry || isOutcomeUnknown(error)) this.unansweredRequests.set(entry, request);
      if (!isOutcomeUnknown(error)) throw new Error(`The broker refused it: ${error.message}`);
      showToast(`The broker did not confirm “${this.title}” (${error.message}). Click again: it is applied only once.`);
    }
  }

  /** Return whether the viewer has agreed to the update, now or earlier. */
  async approve(sparql, control) {
    if (loadApprovedActions().includes(this.identity)) return true;
    const text = el("pre", { class: "whole-update", tabindex: 0 }, sparql);
    const note = "It runs with your rights. This browser asks again only if the tile's query or button is changed.";
    const answer = confirmDialog({
      title: `Run “${this.title}”?`,
      content: [
        renderRowValues(control),
        el("p", {}, "For this row, the button sends this update:"),
        text,
        el("p", { class: "muted" }, note),
      ],
      action: /cancel/i.test(this.title) ? "Run update" : this.title, // the dialog has its own Cancel button
    });
    // The second half of the double click that opened the dialog must not confirm it.
    text.closest("form").addEventListener("click", event => isRepeatedClick(event) && event.preventDefault());
    if (!(await answer)) return false;
    saveValue(APPROVED_KEY, [...loadApprovedActions(), this.identity].slice(-MAX_APPROVED_ACTIONS));
    return true;
  }
}
