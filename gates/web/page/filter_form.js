// A form that adds a FILTER to the query, for users who do not write SPARQL.

import { el, statusLine } from "./dom.js";
import { addFilter } from "./query_builder.js";

const OPERATOR_LABELS = { ">": "is greater than", "<": "is less than", "=": "equals", contains: "contains" };

/** Form with a column, a comparison and a value. */
export class FilterForm {
  /**
   * @param bag The RowBag whose variables can be filtered.
   * @param getQuery Returns the current text of the query.
   * @param onApply Called with the text of the filtered query.
   */
  constructor(bag, getQuery, onApply) {
    this.bag = bag;
    this.columnSelect = el("select", { "aria-label": "Column" });
    const operatorSelect = el("select", { "aria-label": "Comparison" },
      ...Object.entries(OPERATOR_LABELS).map(([value, label]) => el("option", { value }, label)));
    const valueInput = el("input", { "aria-label": "Value", autocomplete: "off", required: true });
    const status = statusLine();
    const submit = event => {
      event.preventDefault();
      try {
        const variable = this.columnSelect.value;
        onApply(addFilter(getQuery(), variable, operatorSelect.value, valueInput.value, this.sampleTerm(variable)));
        status.show("");
      } catch (error) {
        status.show(error.message, true);
      }
    };
    this.element = el("form", { class: "tools", hidden: true, "aria-label": "Filter rows", on: { submit } },
      "Filter", this.columnSelect, operatorSelect, valueInput, el("button", {}, "Apply"), status.element);
  }

  /** Return any term of a column, which determines how its values are compared. */
  sampleTerm(variable) {
    return this.bag.entries.find(({ row }) => row[variable])?.row[variable];
  }

  /** Update the list of columns, and preselect the last numeric one. */
  refresh() {
    const { variables, size } = this.bag;
    this.element.hidden = variables.length === 0 || (size === 0 && this.element.hidden);
    const columnsKey = variables.join();
    if (columnsKey === this.columnsKey && (this.hasSeenRows || size === 0)) return;
    [this.columnsKey, this.hasSeenRows] = [columnsKey, size > 0]; // the columns' types are unknown without rows
    const isNumeric = name => /decimal|integer|double|float$/.test(this.sampleTerm(name)?.datatype);
    const preselected = variables.findLast(isNumeric) ?? variables[0];
    this.columnSelect.replaceChildren(
      ...variables.map(name => el("option", { value: name, selected: name === preselected }, name)));
  }
}
