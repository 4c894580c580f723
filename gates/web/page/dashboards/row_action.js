// The button in each row of a table, which runs the tile's update with that row's values.
//
// The viewer confirms the exact text of each update, unless an approval covers it (see approvals.js). For a small
// change to the row, on a dashboard in the broker, the viewer confirms a description instead (see row_changes.js).
// For a named update of the broker, the viewer confirms only the name and the values.

import { fetchUpdateVariables, runNamedUpdate, sendUpdate } from "../api/broker.js";
import { mayRun } from "../api/session.js";
import { parsePeriod } from "../history/time_ranges.js";
import { findVariables } from "../rdf/tokenizer.js";
import { button } from "../ui/dom.js";
import { limitText } from "../ui/format.js";
import { showToast } from "../ui/toast.js";
import { hasVariableGraph, isAmbiguous, isApproved, saveApproval } from "./approvals.js";
import { bindQuery, bindUpdate, selectValues } from "./bindings.js";
import { RANGE_VARIABLE } from "./period_binding.js";
import { randomHex } from "./random_hex.js";
import { listRowChanges } from "./row_changes.js";
import { describeShownChoices, isShownFromBroker } from "./selection_bar.js";
import { confirmCall, confirmChanges, confirmUpdate, isRepeatedClick } from "./update_dialog.js";

const PAUSE_AFTER_SUCCESS_MS = 1500; // so that an impatient second click does not repeat the update

/** Return [[heading, text], ...] for the row of a button, as the table shows it. */
function readRowValues(control) {
  const headings = control.closest("table").tHead.rows[0].cells;
  const cells = [...control.closest("tr").cells].filter(cell => cell.textContent && !cell.contains(control));
  return cells.map(cell => [headings[cell.cellIndex].textContent, cell.textContent]);
}

/** Create the buttons for a tile's `action`. `getSelection` returns the dashboard's selection, as in bindings.js. */
export const createRowAction = (definition, results, getSelection) =>
  new (definition.action.run ? NamedRowAction : RowAction)(definition, results, getSelection);

/** Buttons that send an update from the dashboard. */
class RowAction {
  /** The class that hides the buttons from a viewer without the right to use them. */
  rightClass = "needs-update";

  constructor({ action, sparql, options }, results, getSelection) {
    Object.assign(this, { title: limitText(action.title), update: action.update, results, getSelection });
    this.tile = { sparql, options };
    this.busyEntries = new WeakSet();
    this.unansweredRequests = new Map(); // entry -> { text, key }
  }

  /** Render the button for an entry of the results. */
  renderButton(entry) {
    const onClick = async event => {
      // While the tile loads, its rows are still those of the previous selection.
      const isOutdated = entry.state === "removed" || Boolean(this.results.pendingSubscription);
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
    const control = button(this.title, onClick, { class: `row-action ${this.rightClass}` });
    return control;
  }

  async run(entry, control) {
    const { row } = entry;
    const rowValues = readRowValues(control);
    const text = await this.bind(row);
    // A request without a response is repeated as it was, also if it has changed the row or the rows were reloaded.
    const [earlierEntry, request = { text, key: randomHex(16) }] =
      [...this.unansweredRequests].find(([other, earlier]) => other === entry || earlier.text === text) ?? [];
    if (!(await this.approve(request.text, row, rowValues, request.text === text))) return;
    this.unansweredRequests.delete(earlierEntry);
    control.setAttribute("aria-disabled", "true");
    try {
      const { hasChanged } = await this.send(request);
      showToast(`${this.title}: ${hasChanged ? "done" : "nothing changed"}.`);
      await new Promise(resolve => setTimeout(resolve, PAUSE_AFTER_SUCCESS_MS));
    } catch (error) {
      if (earlierEntry || error.mayBeApplied) this.unansweredRequests.set(entry, request);
      if (!error.mayBeApplied) throw new Error(`The broker refused it: ${error.message}`);
      showToast(`The broker did not confirm “${this.title}” (${error.reason}). Click again: it is applied only once.`);
    }
  }

  /** Return the text of the request for a row. */
  bind(row) {
    return bindUpdate(this.update, this.results.variables, row, this.getSelection());
  }

  send({ text, key }) {
    return sendUpdate(text, {}, key);
  }

  /** Return whether the viewer agrees to an update. Unless it `isCurrent`, it is from an earlier row or selection. */
  async approve(sparql, row, rowValues, isCurrent) {
    const subject = this.describe();
    const mayRemember = isCurrent && !hasVariableGraph(subject.update) && ![subject.update, sparql].some(isAmbiguous);
    if (mayRemember && isApproved(subject)) return true;
    const mayDescribe = mayRemember && isShownFromBroker() && !findVariables(this.update).includes(RANGE_VARIABLE);
    const changes = mayDescribe && listRowChanges(subject.update, row);
    if (changes) {
      const answer = await confirmChanges({ title: this.title, changes, rowValues });
      if (!answer.wantsUpdate) return answer.isConfirmed;
    }
    const { isConfirmed, isRemembered } = await confirmUpdate({ title: this.title, sparql, rowValues, mayRemember });
    if (isRemembered) saveApproval(subject);
    return isConfirmed;
  }

  /** Return all that decides what the button does and how that appears, apart from the row's values. */
  describe() {
    const { title, update, tile, results } = this;
    const { range, terms } = this.getSelection();
    const sharedTerms = new Map([...terms].filter(([name]) => !results.variables.includes(name)));
    const names = new Set([update, tile.sparql].flatMap(findVariables));
    return {
      title,
      tile,
      update: bindQuery(update, { range, terms: sharedTerms }),
      query: results.sparql,
      choices: describeShownChoices().filter(({ name }) => names.has(name)),
      // Where ?_range stands for a length, the bound texts are the same for all periods of that length.
      ...(names.has(RANGE_VARIABLE) && parsePeriod(range) && { period: range }),
    };
  }
}

/** Buttons that run a named update of the broker. The text of a request is the JSON of its values. */
export class NamedRowAction extends RowAction {
  constructor(definition, results, getSelection) {
    super(definition, results, getSelection);
    this.name = definition.action.run;
    if (mayRun(this.name)) this.rightClass = "";
  }

  async bind(row) {
    const selectionAtClick = JSON.stringify(this.describe());
    const signature = await fetchUpdateVariables(this.name);
    if (JSON.stringify(this.describe()) !== selectionAtClick) throw new Error("The selection has changed meanwhile.");
    return JSON.stringify(selectValues(signature, this.results.variables, row, this.getSelection()));
  }

  send({ text, key }) {
    return runNamedUpdate(this.name, JSON.parse(text), key);
  }

  async approve(text, _row, rowValues, isCurrent) {
    const { title, name } = this;
    const members = Object.entries(JSON.parse(text));
    const values = Object.fromEntries(members.filter(([, term]) => term));
    const subject = { ...this.describe(), variables: members.map(([variable]) => variable) };
    if (isCurrent && isApproved(subject)) return true;
    const { isConfirmed, isRemembered } = await confirmCall({ title, name, values, rowValues, mayRemember: isCurrent });
    if (isRemembered) saveApproval(subject);
    return isConfirmed;
  }

  describe() {
    const { title, name, tile, results } = this;
    const { range, terms } = this.getSelection();
    return { title, name, tile, query: results.sparql, range, terms: [...terms], choices: describeShownChoices() };
  }
}
