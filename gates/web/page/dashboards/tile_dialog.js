// The dialog that edits a tile.

import { createEditor } from "../editor/editor.js";
import { VIEWS } from "../results/results_display.js";
import { dropdown, field } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el } from "../ui/dom.js";
import { GRID_COLUMNS, SIZE_LIMITS } from "./dashboard_format.js";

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
    { class: "field-row", hidden: view.value !== "number" },
    field("Decimal places", decimals),
    field("Warn above", warnAbove),
  );
  view.addEventListener("change", () => {
    numberFields.hidden = view.value !== "number";
  });
  const readOptions = () =>
    Object.fromEntries(
      Object.entries({ ...definition.options, decimals: decimals.value, warnAbove: warnAbove.value }).filter(
        ([, value]) => value,
      ),
    );
  const editor = createEditor({
    label: "Query of the tile",
    text: definition.sparql,
    onRun: () => title.form.requestSubmit(),
  });
  await confirmDialog({
    title: heading,
    action: "Save",
    content: [
      field("Title", title),
      el(
        "div",
        { class: "field-row" },
        field("Show as", view),
        field(`Width (of ${GRID_COLUMNS} columns)`, width),
        field("Height (rows)", height),
      ),
      numberFields,
      editor.element,
      hint && el("p", { class: "muted" }, hint),
    ],
    onSubmit: () =>
      onSave({
        title: title.value,
        view: view.value,
        options: readOptions(),
        sparql: editor.declareMissingPrefixes(),
        width: width.valueAsNumber,
        height: height.valueAsNumber,
      }),
  });
  editor.destroy();
}
