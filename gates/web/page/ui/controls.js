// Small controls that several views use. Their styles are in controls.css.

import { button, el, toolRow } from "./dom.js";
import { icon, labeledButton } from "./icons.js";

let fieldCount = 0;

/** Put a visible label above an input. */
export function field(label, input) {
  input.id ||= `field-${(fieldCount += 1)}`;
  return el("div", { class: "field" }, el("label", { for: input.id }, label), input);
}

/** Put the choice of a graph beside its label. It is hidden until there is something to choose. */
export const createGraphField = select =>
  el("div", { class: "tools", hidden: true }, el("label", { for: select.id }, "Graph"), select);

/** Create a <select> from [[value, text], ...]. */
export function dropdown(choices, selectedValue, attributes = {}) {
  return el(
    "select",
    attributes,
    ...choices.map(([value, text]) => el("option", { value, selected: value === selectedValue }, text)),
  );
}

/** Create an on/off switch. Return { element, input }. */
export function toggleSwitch(text, onChange, attributes = {}) {
  const input = el("input", { type: "checkbox", role: "switch", on: { change: () => onChange(input.checked) } });
  return { input, element: el("label", { class: "switch", ...attributes }, input, text) };
}

/**
 * Create a group of buttons of which one is pressed, at first the first one.
 *
 * @param choices Each is { id, title }, with an optional `icon`.
 * @param onSelect Called with the ID that the user selects.
 * @returns { element, buttonsById, select(id) }, where `select` does not call `onSelect`.
 */
export function segmentedControl(label, choices, onSelect) {
  const select = selectedId => {
    for (const [id, choiceButton] of buttonsById) choiceButton.setAttribute("aria-pressed", String(id === selectedId));
  };
  const buttonsById = new Map(
    choices.map(({ id, title, icon: iconName }) => {
      const onClick = () => {
        select(id);
        onSelect(id);
      };
      return [id, iconName ? labeledButton(iconName, title, onClick) : button(title, onClick)];
    }),
  );
  select(choices[0].id);
  return {
    element: el("div", { class: "segmented", role: "group", "aria-label": label }, ...buttonsById.values()),
    buttonsById,
    select,
  };
}

/** Create a button that opens the browser's file chooser, and calls `onFiles` with an array of files. */
export function fileButton(text, { id, accept, multiple = false, ...attributes }, onFiles) {
  const change = () => {
    const files = [...input.files];
    input.value = ""; // so that the same file can be chosen again
    if (files.length) onFiles(files);
  };
  const input = el("input", { id, type: "file", accept, multiple, hidden: true, on: { change } });
  return el(
    "span",
    { class: "tools" },
    labeledButton("Upload", text, () => input.click(), attributes),
    input,
  );
}

/** Create the placeholder for a view without content, with the buttons that lead on. */
export function emptyState(iconName, title, text, ...actions) {
  return el(
    "div",
    { class: "empty-state" },
    icon(iconName),
    el("h3", {}, title),
    el("p", {}, text),
    toolRow(...actions),
  );
}
