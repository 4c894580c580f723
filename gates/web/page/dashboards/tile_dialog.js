// The dialog that edits a tile.

import { fetchHistories } from "../api/histories.js";
import { createEditor } from "../editor/editor.js";
import { VIEWS } from "../results/results_display.js";
import { dropdown, field } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el } from "../ui/dom.js";
import { GRID_COLUMNS, SIZE_LIMITS } from "./dashboard_format.js";
import { HistoryFields } from "./history_fields.js";

const QUERY_SOURCE = "";

/** Let the user edit a tile's definition. `onSave` gets the new definition, and may throw to keep the dialog open. */
export async function editTile(heading, definition, onSave, hint = "") {
  const title = el("input", { value: definition.title, required: true, autocomplete: "off" });
  const view = dropdown(
    VIEWS.map(choice => [choice.id, choice.title]),
    definition.view,
  );
  const [width, height] = Object.entries(SIZE_LIMITS).map(([name, [min, max]]) =>
    el("input", { type: "number", min, max, value: definition[name], required: true }),
  );
  const decimals = el("input", {
    type: "number",
    min: 0,
    max: 9,
    value: definition.options.decimals,
    placeholder: "Automatic",
  });
  const warnAbove = el("input", {
    type: "number",
    step: "any",
    value: definition.options.warnAbove,
    placeholder: "Never",
  });
  const numberFields = el(
    "div",
    { class: "field-row" },
    field("Decimal places", decimals),
    field("Warn above", warnAbove),
  );
  const readOptions = () =>
    Object.fromEntries(
      Object.entries({ ...definition.options, decimals: decimals.value, warnAbove: warnAbove.value }).filter(
        ([, value]) => value,
      ),
    );
  const editor = createEditor({
    label: "Query of the tile",
    text: definition.sparql ?? "",
    onRun: () => title.form.requestSubmit(),
  });
  const viewField = field("Show as", view);
  const queryFields = el("div", {}, numberFields, editor.element, hint && el("p", { class: "muted" }, hint));
  const historyFields = new HistoryFields(definition.history);
  const source = createSourceChoice(definition.history?.name, history => {
    viewField.hidden = queryFields.hidden = history !== null;
    historyFields.rangeField.hidden = historyFields.keysElement.hidden = history === null;
    if (history) historyFields.showHistory(history);
  });
  const showNumberFields = () => {
    numberFields.hidden = view.value !== "number";
  };
  view.addEventListener("change", showNumberFields);
  showNumberFields();
  const readContent = () =>
    source.select.value === QUERY_SOURCE
      ? { sparql: editor.declareMissingPrefixes(), view: view.value, options: readOptions() }
      : { history: historyFields.readSelection(), view: "chart", options: {} };
  await confirmDialog({
    title: heading,
    action: "Save",
    content: [
      el("div", { class: "field-row tile-source" }, field("Title", title), source.element),
      el(
        "div",
        { class: "field-row" },
        viewField,
        historyFields.rangeField,
        field(`Width (of ${GRID_COLUMNS} columns)`, width),
        field("Height (rows)", height),
      ),
      queryFields,
      historyFields.keysElement,
    ],
    onSubmit: () =>
      onSave({
        title: title.value,
        ...readContent(),
        width: width.valueAsNumber,
        height: height.valueAsNumber,
      }),
  });
  editor.destroy();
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
  return { element, select, cancelLoading: () => controller.abort() };
}
