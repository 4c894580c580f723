// A dialog that adds a FILTER to the query, for users who do not write SPARQL.

import { addFilter } from "../rdf/query_builder.js";
import { termToNumber } from "../rdf/terms.js";
import { queryForm } from "../rdf/tokenizer.js";
import { dropdown, field } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { showToast } from "../ui/toast.js";

const OPERATORS = [[">", "is greater than"], ["<", "is less than"], ["=", "equals"], ["contains", "contains"]];

/** Create the button that opens the dialog. `onApply` gets the text of `getQuery()` with the filter added. */
export function createFilterButton(results, getQuery, onApply) {
  const filterButton = labeledButton("Funnel", "Filter", () => showFilterDialog(results, getQuery, onApply), { class: "quiet" });
  // Without rows, the columns' types are unknown.
  results.addEventListener("rows", () => { filterButton.disabled = results.bag.size === 0; });
  results.addEventListener("reset", () => { filterButton.hidden = queryForm(results.sparql) !== "SELECT"; });
  return filterButton;
}

function showFilterDialog(results, getQuery, onApply) {
  const rows = results.rows();
  const sampleTerm = name => rows.find(row => row[name])?.[name];
  const numericName = results.variables.findLast(name => termToNumber(sampleTerm(name)) !== null);
  const column = dropdown(results.variables.map(name => [name, name]), numericName);
  const operator = dropdown(OPERATORS, numericName ? ">" : "contains");
  const value = el("input", { autocomplete: "off", required: true, autofocus: true });
  confirmDialog({
    title: "Filter rows", action: "Apply",
    content: [
      el("div", { class: "field-row" }, field("Column", column), field("Comparison", operator), field("Value", value)),
      el("p", { class: "muted" }, "The filter becomes part of the query, so it also applies to links, tiles and notifications."),
    ],
    onSubmit: () => {
      const original = getQuery();
      onApply(addFilter(original, column.value, operator.value, value.value, sampleTerm(column.value)));
      showToast(`Added a filter on ${column.value}.`, ["Undo", () => onApply(original)]);
    },
  });
}
