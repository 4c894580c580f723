// A dialog that adds a FILTER to the query, for users who do not write SPARQL.

import { classifyColumns } from "../charts/columns.js";
import { addFilter } from "../rdf/query_filter.js";
import { queryForm } from "../rdf/tokenizer.js";
import { dropdown, field } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, fieldRow } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { showToast } from "../ui/toast.js";

const OPERATORS = [
  [">", "is greater than"],
  ["<", "is less than"],
  ["=", "equals"],
  ["contains", "contains"],
];

/** Create the button that opens the dialog. `onApply` gets the text of `getQuery()` with the filter added. */
export function createFilterButton(results, getQuery, onApply) {
  const filterButton = labeledButton("Funnel", "Filter", () => showFilterDialog(results, getQuery, onApply), {
    class: "quiet",
  });
  // Without rows, the columns' types are unknown.
  results.addEventListener("rows", () => {
    filterButton.disabled = results.bag.size === 0;
  });
  results.addEventListener("reset", () => {
    filterButton.hidden = queryForm(results.sparql) !== "SELECT";
  });
  return filterButton;
}

/** Create the fields for a condition on a column of a QueryResults. Return { element, valueInput, applyTo(sparql) }. */
export function createConditionFields(results) {
  const rows = results.rows();
  const sampleTerm = name => rows.find(row => row[name])?.[name];
  const [numericName] = classifyColumns(results.variables, rows).values;
  const column = dropdown(
    results.variables.map(name => [name, name]),
    numericName,
  );
  const operator = dropdown(OPERATORS, numericName ? ">" : "contains");
  const valueInput = el("input", { autocomplete: "off" });
  return {
    element: fieldRow(field("Column", column), field("Comparison", operator), field("Value", valueInput)),
    valueInput,
    applyTo: sparql => addFilter(sparql, column.value, operator.value, valueInput.value, sampleTerm(column.value)),
  };
}

function showFilterDialog(results, getQuery, onApply) {
  const condition = createConditionFields(results);
  Object.assign(condition.valueInput, { required: true, autofocus: true });
  confirmDialog({
    title: "Filter rows",
    action: "Apply",
    content: [
      condition.element,
      el("p", { class: "muted" }, "The filter becomes part of the query, so it also applies to links and tiles."),
    ],
    onSubmit: () => {
      const original = getQuery();
      onApply(condition.applyTo(original));
      showToast("Added the filter to the query.", ["Undo", () => onApply(original)]);
    },
  });
}
