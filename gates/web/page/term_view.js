// Rendering of RDF terms in table cells.

import { el } from "./dom.js";
import { requestLabel } from "./labels.js";
import { abbreviateIri, splitIri } from "./prefixes.js";
import { routeHref } from "./router.js";
import { formatTerm } from "./terms.js";

const MAX_CELL_CHARACTERS = 60;

/** Render an IRI as a link, and a long literal as a button that opens it. `prefixes` maps namespaces to prefixes. */
export function renderTerm(term, prefixes) {
  if (term?.type === "uri") return renderResourceLink(term.value, prefixes);
  const text = formatTerm(term);
  if (text.length <= MAX_CELL_CHARACTERS) return text;
  return el("button", { type: "button", class: "text", on: { click: () => showFullText(text) } }, text);
}

/** Render a link to a resource's page. If the IRI has no prefix, a narrow column truncates its namespace first. */
export function renderResourceLink(iri, prefixes) {
  const prefixedName = abbreviateIri(iri, prefixes);
  const [namespace, localName] = splitIri(iri);
  const parts = prefixedName
    ? [prefixedName] : [el("span", { class: "namespace" }, `<${namespace}`), el("span", { class: "local" }, `${localName}>`)];
  const link = el("a", { class: "resource", href: routeHref("data", { thing: iri }), title: iri }, ...parts);
  requestLabel(iri, label => label !== localName && link.append(el("span", { class: "label" }, ` ${label}`)));
  return link;
}

function showFullText(text) {
  const dialog = el("dialog", { "aria-label": "Full text", on: { close: () => dialog.remove() } },
    el("pre", { tabindex: 0 }, text),
    el("button", { type: "button", class: "primary", on: { click: () => dialog.close() } }, "Close"));
  document.body.append(dialog);
  dialog.showModal();
}
