// The form for importing a CSV file: the user checks the role of each column and a preview, then imports the rows.

import { sendUpdate } from "../api/broker.js";
import { parseCsv } from "./csv.js";
import { guessRoles, mergeDateAndTime } from "./csv_columns.js";
import { PROLOGUE, ROLES, createMapping } from "./csv_mapping.js";
import { fetchClassProperties } from "./dataset_statistics.js";
import { button, el, pluralize, preventOverlap, statusLine } from "../ui/dom.js";
import { buildClassQuery } from "../rdf/query_builder.js";
import { navigate } from "../ui/router.js";

const ROWS_PER_UPDATE = 1000; // other clients' updates can run between the batches
const MAX_LISTED_PROBLEMS = 5;

/** Import form for one CSV file. */
export class CsvImport {
  constructor(fileName, text, onImported) {
    this.title = fileName.replace(/\.[^.]*$/, "");
    this.table = mergeDateAndTime(parseCsv(text));
    this.roles = guessRoles(this.table);
    this.onImported = onImported;
    this.status = statusLine();
    this.preview = el("pre", { tabindex: 0, "aria-label": "The first row as triples" });
    this.problemsNote = el("p", { class: "muted" });
    this.subscribeButton = button("Subscribe", () => this.subscribeToRows(), { hidden: true });
    this.importButton = button("", () => startImport(), { class: "primary" });
    const startImport = preventOverlap(this.importButton, () => this.importRows());
    this.element = el("section", { class: "card csv-import", "aria-label": fileName },
      el("h3", {}, fileName), this.createRoleTable(), this.preview, this.problemsNote,
      el("div", { class: "tools" },
        this.importButton, button("Close", () => this.element.remove()), this.subscribeButton, this.status.element));
    this.updatePreview();
  }

  createRoleTable() {
    const rows = this.table.names.map((name, column) => {
      const change = () => {
        this.roles[column] = select.value;
        this.updatePreview();
      };
      const select = el("select", { "aria-label": `Role of ${name}`, on: { change } },
        ...ROLES.map(role => el("option", { value: role, selected: role === this.roles[column] }, role)));
      return el("tr", {}, el("td", {}, name), el("td", {}, this.table.rows[0][column]), el("td", {}, select));
    });
    const headings = ["column", "first value", "role"].map(text => el("th", { scope: "col" }, text));
    return el("div", { class: "wide" }, el("table", { class: "plain level", "aria-label": "Columns" },
      el("thead", {}, el("tr", {}, ...headings)), el("tbody", {}, ...rows)));
  }

  /** Map the rows with the current roles, and show the first row's triples and the invalid rows. */
  updatePreview() {
    const mapping = this.mapping = createMapping(this.table, this.roles, this.title);
    const { rows } = this.table;
    this.validRows = rows.map((row, index) => [row, index]).filter(([row]) => mapping.findProblems(row).length === 0);
    this.importButton.textContent = `Import ${pluralize(this.validRows.length, "row")}`;
    const problems = rows.flatMap(
      (row, index) => mapping.findProblems(row).slice(0, 1).map(problem => `row ${index + 2}: ${problem}`));
    this.preview.textContent = this.validRows.length ? mapping.toTriples(...this.validRows[0]).join("\n") : "";
    const listed = problems.slice(0, MAX_LISTED_PROBLEMS).join("; ");
    const more = problems.length > MAX_LISTED_PROBLEMS ? `; and ${problems.length - MAX_LISTED_PROBLEMS} more` : "";
    this.problemsNote.textContent = problems.length
      ? `${pluralize(problems.length, "invalid row")} will be skipped. ${listed}${more}` : "";
  }

  async importRows() {
    const sentLines = new Set(); // every row of a sensor repeats the sensor's description
    let addedCount = 0;
    try {
      for (let start = 0; start < this.validRows.length; start += ROWS_PER_UPDATE) {
        const lines = this.validRows.slice(start, start + ROWS_PER_UPDATE)
          .flatMap(([row, index]) => this.mapping.toTriples(row, index))
          .filter(line => !sentLines.has(line) && sentLines.add(line));
        addedCount += (await sendUpdate(`${PROLOGUE}INSERT DATA {\n${lines.join("\n")}\n}`)).added ?? 0;
        this.status.show(`${Math.min(start + ROWS_PER_UPDATE, this.validRows.length)} of ${this.validRows.length} rows`);
      }
      const effect = addedCount ? pluralize(addedCount, "new triple") : "no new triples";
      this.status.show(`${pluralize(this.validRows.length, "row")} imported: ${effect}.`);
      this.subscribeButton.hidden = false;
      this.subscribeButton.focus();
    } catch (error) {
      this.status.show(`${error.message}\nThe rows imported so far remain. Importing again creates no duplicates.`, true);
    }
    this.onImported();
  }

  /** Open a live query for the class of the imported rows. */
  async subscribeToRows() {
    const { classIri } = this.mapping;
    const statistics = await fetchClassProperties(classIri);
    navigate("query", { sparql: buildClassQuery(classIri, this.validRows.length, statistics), live: 1 });
  }
}
