// Icons, and buttons that have one. vendor/icons.mjs lists the available names.

import * as ICONS from "../vendor/icons.js";
import { el, svg } from "./dom.js";

/** Create a decorative icon, such as icon("Play"). */
export function icon(name) {
  // biome-ignore lint/performance/noDynamicNamespaceImportAccess: the page is not bundled, and uses every icon
  const shapes = ICONS[name].map(([tag, attributes]) => svg(tag, attributes));
  return svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, ...shapes);
}

/** Create a button with an icon and a visible text. */
export function labeledButton(iconName, text, onClick, attributes = {}) {
  return el("button", { type: "button", ...attributes, on: { click: onClick } }, icon(iconName), el("span", {}, text));
}

/** Create a button that shows only an icon. `label` is its accessible name and its tooltip. */
export function iconButton(iconName, label, onClick, attributes = {}) {
  const defaults = { type: "button", class: "quiet", "aria-label": label, title: label };
  return el("button", { ...defaults, ...attributes, on: { click: onClick } }, icon(iconName));
}
