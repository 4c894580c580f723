// The dialog that edits a tile.

import { fetchHistories } from "../api/histories.js";
import { createEditor } from "../editor/editor.js";
import { MARKER_CHOICES } from "../map/marks.js";
import { COORDINATE_CHOICES } from "../map/place_reader.js";
import { VIEWS } from "../results/results_display.js";
import { dropdown, field } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, fieldRow } from "../ui/dom.js";
import { AggregateFields } from "./aggregate_fields.js";
import { GRID_COLUMNS, SIZE_LIMITS } from "./dashboard_format.js";
import { findTileWarnings, renderWarnings } from "./format_warnings.js";
import { HistoryFields } from "./history_fields.js";
import { readOptions } from "./option_inputs.js";
import { RANGE_VARIABLE } from "./period_binding.js";
import { QueryPreview } from "./query_preview.js";
import SCHEMA from "./schema.js";
import { getShownSelection } from "./selection_bar.js";

const QUERY_SOURCE = "";
const WARNINGS_HINT = "Saving removes the invalid settings that have no field below.";

/** Create the sentence that names the variables which the dashboard binds in a query. */
function describeVariables({ terms }) {
  const names = [...terms.keys()].flatMap(name => [el("code", {}, `?${name}`), ", "]);
  return el(
    "span",
    {},
    "The query can use the dashboard's ",
    ...(names.length ? [...names.slice(0, -1), " and its "] : []),
    "time range: ",
    el("code", {}, `?t > NOW() - ?${RANGE_VARIABLE}`),
  );
}

const createSection = (title, isOpen, ...content) =>
  el("details", { open: isOpen }, el("summary", {}, title), ...content);

/** Let the user edit a tile's definition. `onSave` gets the new definition, and may throw to keep the dialog open. */
export async function editTile(heading, definition, onSave, hint = "") {
  const selection = getShownSelection();
  const title = el("input", { value: definition.title, required: true, autocomplete: "off" });
  const view = dropdown(
    VIEWS.map(choice => [choice.id, choice.title]),
    definition.view,
  );
  const [width, height] = Object.entries(SIZE_LIMITS).map(([name, [min, max]]) =>
    el("input", { type: "number", min, max, value: definition[name], required: true }),
  );
  const createInput = (name, attributes) =>
    el("input", { name, value: definition.options[name], autocomplete: "off", ...attributes });
  // These are text inputs, because an input of the type "number" can take the keys 20,5 for 205.
  const limit = { placeholder: "Never" };
  const valueFields = el(
    "div",
    { class: "field-row value-fields" },
    field("Unit", createInput("unit", { placeholder: "None" })),
    field("Decimal places", createInput("decimals", { inputmode: "numeric", placeholder: "Automatic" })),
    field("Warn below", createInput("warnBelow", limit)),
    field("Warn above", createInput("warnAbove", limit)),
  );
  const createChoice = (name, choices) => dropdown(choices, definition.options[name], { name });
  const columnFields = el(
    "div",
    {},
    fieldRow(
      field("Value column", createInput("value", { placeholder: "Automatic" })),
      field("Hidden columns", createInput("hiddenColumns", { placeholder: "None" })),
      field("Coordinates", createChoice("coordinates", [["", "Automatic"], ...COORDINATE_CHOICES])),
      field("Markers", createChoice("markers", MARKER_CHOICES)),
    ),
    field("Column headings", createInput("columnTitles", { placeholder: "since: Empty since; n: Bikes" })),
  );
  const editors = [];
  const addEditor = (label, text = "", onEdit = undefined) => {
    editors.push(createEditor({ label, text, onEdit, onRun: () => title.form.requestSubmit() }));
    return editors.at(-1);
  };
  const editor = addEditor("Query of the tile", definition.sparql);
  const updateEditor = addEditor("Update of the button", definition.action?.update);
  const historyFields = new HistoryFields(definition.history, selection);
  const keyEditor = addEditor("Query of the keys", definition.history?.keyQuery ?? "", () =>
    historyFields.setKeyQuery(keyEditor.text),
  );
  const preview = new QueryPreview(editor, getShownSelection);
  const aggregateFields = new AggregateFields(definition, () => {
    keyQueryFields.open = true;
  });
  const keyPreview = new QueryPreview(keyEditor, getShownSelection, (sparql, columns) =>
    historyFields.checkKeyQuery(sparql, columns, aggregateFields.read()),
  );
  const buttonText = el("input", { value: definition.action?.title, autocomplete: "off", placeholder: "Acknowledge" });
  const updateName = el("input", { value: definition.action?.run, autocomplete: "off", pattern: "[\\w\\-]{1,100}" });
  const actionFields = createSection(
    "Button in each row",
    Boolean(definition.action),
    field("Button text", buttonText),
    el("p", { class: "muted" }, "The button runs this update. A column's variable stands for the row's value."),
    updateEditor.element,
    field("Or the name of an update in the broker's settings", updateName),
  );
  const keyQueryFields = createSection(
    "Select the keys with a query",
    Boolean(definition.history?.keyQuery),
    el(
      "p",
      { class: "muted" },
      "A column named like a key selects its terms. If the keys are combined, the other columns form the groups. ",
      describeVariables(selection),
    ),
    keyEditor.element,
    keyPreview.element,
  );
  const historyRow = el(
    "div",
    { class: "field-row history-fields" },
    historyFields.quantityField,
    ...aggregateFields.fields,
    historyFields.rangeField,
  );
  const viewField = field("Show as", view);
  const queryFields = el(
    "div",
    {},
    el("div", { class: "editor-label" }, "Query"),
    editor.element,
    el("p", { class: "muted" }, describeVariables(selection)),
    Boolean(hint) && el("p", { class: "muted" }, hint),
    preview.element,
  );
  let isHistory = false;
  const showFields = () => {
    viewField.hidden = queryFields.hidden = isHistory;
    historyRow.hidden = historyFields.keysElement.hidden = keyQueryFields.hidden = !isHistory;
    aggregateFields.drawingField.hidden = !isHistory;
    const { keys, options } = SCHEMA.views[isHistory ? aggregateFields.read().view : view.value];
    for (const fields of [valueFields, columnFields]) {
      const inputs = [...fields.querySelectorAll("[name]")];
      for (const input of inputs) input.parentElement.hidden = !options.includes(input.name);
      fields.hidden = inputs.every(input => input.parentElement.hidden);
    }
    columnFields.hidden ||= isHistory;
    actionFields.hidden = !keys.includes("action");
  };
  const source = createSourceChoice(definition.history?.name, history => {
    isHistory = history !== null;
    showFields();
    if (history) historyFields.showHistory(history);
  });
  view.addEventListener("change", showFields);
  const readAction = () => {
    const [text, update, run] = [buttonText.value.trim(), updateEditor.text, updateName.value];
    if (actionFields.hidden || !(text || update.trim() || run)) return null;
    if (!text || !(update.trim() || run))
      throw new Error("A button needs both a text and an update. For no button, clear both.");
    if (update.trim() && run) throw new Error("A button has either an update or the name of one. Clear the other.");
    return run ? { title: text, run } : { title: text, update };
  };
  const readContent = () => {
    if (!isHistory) {
      const options = readOptions(definition.options, valueFields, columnFields);
      return { sparql: editor.text, view: view.value, options, action: readAction() };
    }
    const keyQuery = keyEditor.text.trim() || null;
    const tile = aggregateFields.read();
    return {
      history: { ...historyFields.readSelection(Boolean(tile.history.combine)), keyQuery, ...tile.history },
      view: tile.view,
      options: readOptions(tile.options, valueFields),
    };
  };
  const warningsElement = el("div");
  // An option whose field is marked as invalid already has a message below the fields.
  const showWarnings = () => {
    const invalidInputs = [valueFields, columnFields].flatMap(fields => [...fields.querySelectorAll("[aria-invalid]")]);
    const options = Object.entries(definition.options).filter(
      ([name]) => !invalidInputs.some(input => input.name === name),
    );
    const warnings = findTileWarnings({ ...definition, options: Object.fromEntries(options) });
    warningsElement.hidden = warnings.length === 0;
    warningsElement.replaceChildren(renderWarnings(warnings), el("p", { class: "muted" }, WARNINGS_HINT));
  };
  showWarnings();
  await confirmDialog({
    title: heading,
    action: "Save",
    content: [
      warningsElement,
      el("div", { class: "field-row tile-source" }, field("Title", title), source.element),
      fieldRow(
        viewField,
        aggregateFields.drawingField,
        field(`Width (of ${GRID_COLUMNS} columns)`, width),
        field("Height (rows)", height),
      ),
      queryFields,
      historyRow,
      historyFields.keysElement,
      keyQueryFields,
      valueFields,
      columnFields,
      actionFields,
    ],
    onSubmit: async () => {
      await Promise.all(editors.map(each => each.prepareForSaving()));
      try {
        return onSave({
          title: title.value,
          ...readContent(),
          width: width.valueAsNumber,
          height: height.valueAsNumber,
        });
      } finally {
        showWarnings();
      }
    },
  });
  for (const part of [preview, keyPreview, ...editors]) part.destroy();
  source.cancelLoading();
  historyFields.cancelLoading();
}

/**
 * Create the choice between a query and the broker's histories. It is hidden while there is no history to choose.
 *
 * @param onSelect Called at once, and after each change, with the description of a history, or with null for a query.
 */
function createSourceChoice(historyName, onSelect) {
  const historiesByName = new Map(historyName ? [[historyName, { name: historyName }]] : []);
  const controller = new AbortController();
  const select = el("select", { on: { change: () => onSelect(historiesByName.get(select.value) ?? null) } });
  const element = field("Source", select);
  const showChoices = selectedName => {
    const choices = [...historiesByName.keys()].map(name => [name, `History: ${name}`]);
    select.replaceChildren(...dropdown([[QUERY_SOURCE, "Query"], ...choices], selectedName).children);
    select.value = selectedName;
    element.hidden = historiesByName.size === 0;
    onSelect(historiesByName.get(selectedName) ?? null);
  };
  showChoices(historyName ?? QUERY_SOURCE);
  fetchHistories(controller.signal).then(
    histories => {
      for (const history of histories) historiesByName.set(history.name, history);
      showChoices(select.value);
    },
    () => {}, // the dashboard already says that the broker is unreachable, and the tile can be edited without the list
  );
  return { element, cancelLoading: () => controller.abort() };
}
