// The dialog that edits a dashboard's name, default time range and variables.

import { createEditor } from "../editor/editor.js";
import { listRanges } from "../history/time_ranges.js";
import { dropdown, field, toggleSwitch } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, fieldRow, toolRow } from "../ui/dom.js";
import { iconButton, labeledButton } from "../ui/icons.js";
import { validateDashboard } from "./dashboard_format.js";
import { DialogEdit } from "./dialog_edit.js";
import { QueryPreview } from "./query_preview.js";
import { getShownSelection } from "./selection_bar.js";

const NEW_VARIABLE = { name: "", title: "", sparql: "SELECT DISTINCT ?choice WHERE { ?thing a ?choice }", all: true };
const VARIABLES_HINT =
  "A variable offers the first column of its query as choices. The chosen one replaces ?name in all tiles.";
const SETTINGS = ["title", "range", "variables"];

/** Let the user edit the settings. `editDashboard(change)` must replace the latest version by `change(dashboard)`. */
export async function editSettings(dashboard, editDashboard) {
  const title = el("input", { value: dashboard.title, required: true, autocomplete: "off" });
  const ranges = listRanges(dashboard.range, getShownSelection().range);
  const range = dropdown([["", "As in each tile"], ...ranges], dashboard.range ?? "");
  const variableFields = new Set();
  const list = el("div");
  const addVariable = variable => {
    const getSelection = () => selectEarlierVariables([...variableFields], fields);
    const fields = createVariableFields(variable, getSelection, () => {
      variableFields.delete(fields);
      fields.destroy();
      fields.element.remove();
      addButton.focus();
    });
    variableFields.add(fields);
    list.append(fields.element);
    return fields;
  };
  const addButton = labeledButton("Plus", "Add variable", () => addVariable(NEW_VARIABLE).name.focus());
  for (const variable of dashboard.variables ?? []) addVariable(variable);
  const edit = new DialogEdit(dashboard);
  await confirmDialog({
    title: "Dashboard settings",
    action: "Save",
    content: [
      fieldRow(field("Name", title), field("Default time range", range)),
      el("h3", {}, "Variables"),
      el("p", { class: "muted" }, VARIABLES_HINT),
      list,
      addButton,
    ],
    onSubmit: async () => {
      await Promise.all([...variableFields].map(({ editor }) => editor.prepareForSaving()));
      const variables = [...variableFields].map(({ read }) => read());
      const settings = validateDashboard({ title: title.value, range: range.value || null, variables, tiles: [] });
      const change = latest => ({ ...edit.merge(SETTINGS, settings, latest), tiles: latest.tiles });
      await edit.save(settings, () => editDashboard(change));
    },
  });
  for (const fields of variableFields) fields.destroy();
}

/** Return the part of the dashboard's selection that a variable's query can use: the variables before it. */
function selectEarlierVariables(allFields, fields) {
  const { range, terms } = getShownSelection();
  const names = allFields.slice(0, allFields.indexOf(fields)).map(({ readName }) => readName());
  return { range, terms: new Map([...terms].filter(([name]) => names.includes(name))) };
}

function createVariableFields(variable, getSelection, onRemove) {
  const name = el("input", { value: variable.name, required: true, autocomplete: "off", placeholder: "floor" });
  const title = el("input", { value: variable.title, autocomplete: "off", placeholder: "Floor" });
  const all = toggleSwitch("Offer “All”", () => {});
  all.input.checked = variable.all;
  const editor = createEditor({
    label: "Query of the choices",
    text: variable.sparql,
    onRun: () => name.form.requestSubmit(),
  });
  const preview = new QueryPreview(editor, getSelection);
  const readName = () => name.value.trim().replace(/^[?$]/, "");
  return {
    name,
    readName,
    editor,
    destroy: () => {
      preview.destroy();
      editor.destroy();
    },
    element: el(
      "div",
      { class: "card variable-fields", role: "group", "aria-label": "Variable" },
      fieldRow(field("Variable", name), field("Label", title)),
      el("div", { class: "editor-label" }, "Query of the choices"),
      editor.element,
      preview.element,
      toolRow(all.element, el("span", { class: "spacer" }), iconButton("Trash2", "Remove variable", onRemove)),
    ),
    read: () => ({
      name: readName(),
      title: title.value || undefined,
      sparql: editor.text,
      all: all.input.checked,
    }),
  };
}
