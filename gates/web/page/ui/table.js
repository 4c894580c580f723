// Plain tables, which scroll sideways if they are too wide.

import { el } from "./dom.js";

/**
 * Create a table inside its scrolling frame.
 *
 * @param headings Each is a text, or [content, attributes].
 * @param body The <tbody>, or a list of rows.
 */
export function renderTable(label, headings, body, frameAttributes = {}) {
  const cells = headings.map(heading => {
    const [content, attributes] = Array.isArray(heading) ? heading : [heading];
    return el("th", { scope: "col", ...attributes }, content);
  });
  const head = el("thead", {}, el("tr", {}, ...cells));
  const table = el("table", { "aria-label": label }, head, Array.isArray(body) ? el("tbody", {}, ...body) : body);
  return el("div", { class: "wide", ...frameAttributes }, table);
}
