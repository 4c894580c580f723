// The preview of a query that is being edited in a dialog.

import { decideFormat, describeProblems } from "../charts/value_format.js";
import { QueryResults } from "../results/query_results.js";
import { ResultsDisplay } from "../results/results_display.js";
import { el, pluralize, statusLine, toolRow } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { bindQuery } from "./bindings.js";

/** Button that runs an editor's query once, and a table with its rows. */
export class QueryPreview {
  /**
   * @param getSelection Returns the selection to bind in the query, as in bindings.js.
   * @param check Called with the text and the columns of a query that has run. It rejects if the query is unsuitable.
   */
  constructor(editor, getSelection, check = async () => {}) {
    Object.assign(this, { editor, getSelection, check });
    this.results = new QueryResults();
    this.results.addEventListener("state", () => this.showState());
    this.status = statusLine();
    this.display = new ResultsDisplay(this.results, "Preview");
    // Following a link would close the dialog, and lose the edits.
    const click = event => event.target.closest("a") && event.preventDefault();
    this.rowsElement = el("div", { class: "preview-rows", hidden: true, on: { click } }, this.display.element);
    const runButton = labeledButton("Play", "Preview", () => this.run());
    this.element = el("div", {}, toolRow(runButton, this.status.element), this.rowsElement);
  }

  async run() {
    this.results.stop();
    try {
      const sparql = bindQuery(await this.editor.declareMissingPrefixes(), this.getSelection());
      if (sparql === null) throw new Error("The query uses a variable of the dashboard that has no choices.");
      this.results.run(sparql);
    } catch (error) {
      this.rowsElement.hidden = true;
      this.status.show(error.message, true);
    }
  }

  showState() {
    const { state, error, warning, bag } = this.results;
    const hasRows = state === "done" && bag.size > 0;
    this.rowsElement.hidden = !hasRows;
    if (state === "done") this.status.show(warning || pluralize(bag.size, "row"));
    else this.status.show(state === "running" ? "Running…" : error, state === "failed");
    if (hasRows) this.display.refresh();
    this.element.scrollIntoView({ block: "nearest" });
    if (state === "done") this.checkQuery();
  }

  async checkQuery() {
    const { sparql, variables } = this.results;
    try {
      await this.check(sparql, variables);
      const problem = describeProblems([decideFormat({}, "", { rows: this.results.rows() })]);
      if (problem) throw new Error(problem);
    } catch (error) {
      if (this.results.state === "done" && this.results.sparql === sparql) this.status.show(error.message, true);
    }
  }

  destroy() {
    this.results.stop();
    this.display.destroy();
  }
}
