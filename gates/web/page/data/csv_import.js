// The form for importing a CSV file: the user checks the role of each column and a preview, then imports the rows.

import { sendUpdate } from "../api/broker.js";
import { parseCsv } from "./csv.js";
import { guessRoles, mergeDateAndTime } from "./csv_columns.js";
import { PROLOGUE, ROLES, createMapping } from "./csv_mapping.js";
import { fetchClassProperties } from "./dataset_statistics.js";
import { button, el, pluralize, preventOverlap, statusLine } from "../ui/dom.js";
import { iconButton } from "../ui/icons.js";
import { buildClassQuery, buildObservationQuery } from "../rdf/query_builder.js";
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
    this.preview = el("pre", { tabindex: 0, role: "group", "aria-label": "The first row as triples" });
    this.problemsNote = el("p", { class: "notice warning" });
    this.viewButton = button("", () => this.viewRows().catch(error => this.status.show(error.message, true)), {
      class: "primary",
    });
    this.importButton = button("", () => startImport());
    const startImport = preventOverlap(this.importButton, () => this.importRows());
    this.element = el(
      "section",
      { class: "card csv-import", "aria-label": fileName },
      el(
        "div",
        { class: "tools" },
        el("h3", { class: "spacer" }, fileName),
        iconButton("X", "Close", () => this.element.remove()),
      ),
      el(
        "div",
        { class: "data-columns" },
        el(
          "div",
          {},
          el("p", { class: "muted" }, "Check the role of each column. Times without a zone are read as UTC."),
          this.createRoleTable(),
        ),
        el("div", {}, el("p", { class: "muted" }, "The first row as triples"), this.preview),
      ),
      this.problemsNote,
      el("div", { class: "tools" }, this.viewButton, this.importButton, this.status.element),
    );
    this.updatePreview();
  }

  createRoleTable() {
    const rows = this.table.names.map((name, column) => {
      const change = () => {
        this.roles[column] = select.value;
        this.updatePreview();
      };
      const select = el(
        "select",
        { "aria-label": `Role of ${name}`, on: { change } },
        ...ROLES.map(role => el("option", { value: role, selected: role === this.roles[column] }, role)),
      );
      return el("tr", {}, el("td", {}, name), el("td", {}, this.table.rows[0][column]), el("td", {}, select));
    });
    const headings = ["Column", "First value", "Role"].map(text => el("th", { scope: "col" }, text));
    return el(
      "div",
      { class: "wide" },
      el("table", { "aria-label": "Columns" }, el("thead", {}, el("tr", {}, ...headings)), el("tbody", {}, ...rows)),
    );
  }

  /** Map the rows with the current roles, and show the first row's triples and the invalid rows. */
  updatePreview() {
    const mapping = (this.mapping = createMapping(this.table, this.roles, this.title));
    const { rows } = this.table;
    this.validRows = rows.map((row, index) => [row, index]).filter(([row]) => mapping.findProblems(row).length === 0);
    this.importButton.textContent = `Import ${pluralize(this.validRows.length, "row")}`;
    const problems = rows.flatMap((row, index) =>
      mapping
        .findProblems(row)
        .slice(0, 1)
        .map(problem => `Row ${index + 2}, column ${problem}`),
    );
    this.preview.textContent = this.validRows.length ? mapping.toTriples(...this.validRows[0]).join("\n\n") : "";
    const listed = problems.slice(0, MAX_LISTED_PROBLEMS).join("; ");
    const more = problems.length > MAX_LISTED_PROBLEMS ? `; and ${problems.length - MAX_LISTED_PROBLEMS} more` : "";
    this.importButton.disabled = this.validRows.length === 0;
    this.viewButton.textContent = this.roles.includes("number") ? "View chart" : "View live";
    this.setImported(false);
    this.problemsNote.hidden = problems.length === 0;
    this.problemsNote.textContent = problems.length
      ? `${pluralize(problems.length, "invalid row")} will be skipped. ${listed}${more}`
      : "";
  }

  async importRows() {
    const sentLines = new Set(); // every row of a sensor repeats the sensor's description
    let addedCount = 0;
    try {
      for (let start = 0; start < this.validRows.length; start += ROWS_PER_UPDATE) {
        const lines = this.validRows
          .slice(start, start + ROWS_PER_UPDATE)
          .flatMap(([row, index]) => this.mapping.toTriples(row, index))
          .filter(line => !sentLines.has(line) && sentLines.add(line));
        addedCount += (await sendUpdate(`${PROLOGUE}INSERT DATA {\n${lines.join("\n")}\n}`)).added ?? 0;
        this.status.show(
          `${Math.min(start + ROWS_PER_UPDATE, this.validRows.length)} of ${this.validRows.length} rows`,
        );
      }
      const effect = addedCount ? pluralize(addedCount, "new triple") : "no new triples";
      this.status.show(`${pluralize(this.validRows.length, "row")} imported: ${effect}.`);
      this.setImported(true);
      this.viewButton.focus();
    } catch (error) {
      this.status.show(
        `${error.message}\nThe rows imported so far remain. Importing again creates no duplicates.`,
        true,
      );
    }
    this.onImported();
  }

  setImported(isImported) {
    this.viewButton.hidden = !isImported;
    this.importButton.classList.toggle("primary", !isImported);
  }

  /** Open a live query for the imported rows. */
  async viewRows() {
    navigate("query", {
      sparql: await this.buildQuery(),
      live: 1,
      ...(this.roles.includes("number") && { view: "chart" }),
    });
  }

  async buildQuery() {
    const { classIri, hasObservations, describeObservations } = this.mapping;
    if (!hasObservations) return buildClassQuery(classIri, this.validRows.length, await fetchClassProperties(classIri));
    const { sensors, properties, count } = describeObservations(this.validRows.map(([row]) => row));
    return buildObservationQuery(this.title, sensors, properties, count);
  }
}
