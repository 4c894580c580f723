// The dialog that replaces one literal of a resource.
//
// The update has the old triple in its WHERE clause, so the broker changes nothing if that triple is gone. Only then
// does the page read the property again, to tell the user what has taken its place.

import { selectRows, sendUpdate } from "../api/broker.js";
import { mayWriteGraph } from "../api/session.js";
import { nameInferredGraph } from "../rdf/derived_graphs.js";
import { clearLabelCache } from "../rdf/labels.js";
import { termText } from "../rdf/term_view.js";
import { XSD, serializeTerm } from "../rdf/terms.js";
import { dropdown, field } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, setText } from "../ui/dom.js";
import { showToast } from "../ui/toast.js";
import { createRefusalList } from "../validation/refusal.js";
import { writeCopyPatterns } from "./reading_copies.js";
import { describeExpectedInput, readInput } from "./value_input.js";

const MAX_SINGLE_LINE_CHARACTERS = 80;
const COPY = "?holder ?property ?copy";

/** Return whether the client can replace the value of an asserted row of { property, value, graph }. */
export const isEditable = ({ value, graph }) =>
  value.type === "literal" && graph?.type !== "bnode" && mayWriteGraph(graph?.value ?? "");

/** Dialog for one row of a resource's properties. It opens when it is created. */
export class ValueEditor {
  /** @param rows All rows of the resource, which tell a new value of the property from its other values. */
  constructor(iri, row, rows) {
    this.subject = { type: "uri", value: iri };
    this.property = row.property;
    this.graph = row.graph?.value ?? null;
    this.expected = row.value;
    this.copyPatterns = writeCopyPatterns(serializeTerm(this.subject), serializeTerm(row.property));
    this.otherValues = rows
      .filter(({ property, graph }) => property.value === row.property.value && graph?.value === row.graph?.value)
      .map(({ value }) => serializeTerm(value))
      .filter(value => value !== serializeTerm(row.value));
    this.input = createInput(row.value);
    this.hint = el("small", { id: "value-hint" });
    confirmDialog({
      title: `Edit ${termText(row.property)}`,
      content: [
        el(
          "div",
          { class: "value-editor" },
          el("p", { class: "muted" }, termText(this.subject)),
          field("New value", this.input),
          this.hint,
        ),
      ],
      action: "Save",
      onSubmit: () => this.save(),
      createErrorView: createRefusalList,
    });
    this.input.select?.();
    this.showHint();
  }

  showHint() {
    const hint = `Enter ${describeExpectedInput(this.expected)}.`;
    setText(this.hint, this.graph ? `${hint} It is stored in the graph ${this.graph}.` : hint);
  }

  async save() {
    try {
      const value = { ...this.expected, value: readInput(this.input.value, this.expected) };
      await this.refuseSharedCopy();
      const { hasChanged, added } = await sendUpdate(this.buildUpdate(value));
      // A remote store does not report what it has changed.
      if (hasChanged && added !== undefined) this.finish("Saved.");
      else await this.explainOutcome(value, hasChanged);
    } catch (error) {
      this.input.focus();
      throw error.status === 403 ? new Error(`You may not change this value: ${error.message}`) : error;
    }
  }

  finish(message) {
    clearLabelCache();
    showToast(message);
  }

  writeTriple(object) {
    return `${serializeTerm(this.subject)} ${serializeTerm(this.property)} ${object}`;
  }

  inGraph(pattern) {
    return this.graph ? `GRAPH <${this.graph}> { ${pattern} }` : pattern;
  }

  /** Write the pattern for a triple that is asserted, and not only inferred. */
  matchAsserted(triple) {
    return `${this.inGraph(triple)} FILTER NOT EXISTS { GRAPH <${nameInferredGraph(this.graph)}> { ${triple} } }`;
  }

  /** Write the pattern for the copies of the old value. A different number may have another unit, and is no copy. */
  matchCopies() {
    return `${this.inGraph(this.copyPatterns.copies)} ${this.matchAsserted(COPY)}
      FILTER(?copy = ${serializeTerm(this.expected)})`;
  }

  async refuseSharedCopy() {
    const sharing = this.copyPatterns?.sharing;
    if (sharing && (await selectRows(`SELECT * { ${this.matchCopies()} ${this.inGraph(sharing)} } LIMIT 1`)).length > 0)
      throw new Error("Not saved: other readings share this result. To correct them all, edit the result's value.");
  }

  buildUpdate(value) {
    const [oldTriple, newTriple] = [this.expected, value].map(term => this.writeTriple(serializeTerm(term)));
    // Without a copy, the variables are unbound, and their triples are left out (SPARQL 1.1 Update, 3.1.3).
    const [oldCopy, newCopy, copies] = this.copyPatterns
      ? [COPY, `?holder ?property ${serializeTerm(value)}`, `OPTIONAL { ${this.matchCopies()} }`]
      : ["", "", ""];
    return `DELETE { ${this.inGraph(`${oldTriple} . ${oldCopy}`)} }
      INSERT { ${this.inGraph(`${newTriple} . ${newCopy}`)} }
      WHERE { ${this.matchAsserted(oldTriple)} ${copies} }`;
  }

  /** Close the dialog if the property has the wanted value. Otherwise show what someone else has written. */
  async explainOutcome(wanted, mayHaveChanged) {
    const rows = await selectRows(
      `SELECT ?value (?value = ${serializeTerm(wanted)} AS ?isWanted) { ${this.matchAsserted(this.writeTriple("?value"))} } LIMIT 1000`,
    );
    const newRows = rows.filter(({ value }) => !this.otherValues.includes(serializeTerm(value)));
    if (newRows.some(({ isWanted }) => isWanted?.value === "true"))
      return void this.finish(mayHaveChanged ? "Saved." : "It already has this value.");
    if (newRows.length === 1 && newRows[0].value.type === "literal") {
      this.expected = newRows[0].value;
      this.showHint();
      throw new Error(
        `Not saved: someone else has changed this value to “${this.expected.value}”. Save again to replace it.`,
      );
    }
    const values = newRows.slice(0, 5).map(({ value }) => `“${termText(value)}”`);
    throw new Error(
      `Not saved: someone else has ${values.length ? `replaced this value with ${values.join(", ")}` : "removed this value"}.`,
    );
  }
}

function createInput({ value, datatype }) {
  const attributes = { autofocus: true, "aria-describedby": "value-hint" };
  if (datatype === `${XSD}boolean`)
    return dropdown(
      ["true", "false"].map(text => [text, text]),
      ["true", "1"].includes(value) ? "true" : "false",
      attributes,
    );
  if (/[\r\n]/.test(value) || value.length > MAX_SINGLE_LINE_CHARACTERS)
    return el("textarea", { ...attributes, rows: 5 }, value);
  return el("input", { ...attributes, value, autocomplete: "off" });
}
