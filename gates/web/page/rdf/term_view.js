// RDF terms as people read them: resources by their label or local name, strings without quotes, and times in the
// local zone. The exact term is in the tooltip.

import { setCuttableText } from "../charts/text.js";
import { showDialog } from "../ui/dialog.js";
import { button, el } from "../ui/dom.js";
import { LOCAL_TIME_ZONE, formatDateTime, isRounded } from "../ui/format.js";
import { routeHref } from "../ui/router.js";
import { cachedLabel, requestLabel } from "./labels.js";
import { shortName } from "./short_name.js";
import { serializeTerm, termToNumber, termToTimestamp } from "./terms.js";
import { unitSymbol } from "./units.js";

export { shortName };

const MAX_CELL_CHARACTERS = 60;
const LONG_FRACTION = /\.\d{9}/; // as AVG and floating-point arithmetic produce
export const TIME_WITH_ZONE = /T.*(Z|[+-]\d\d:\d\d)$/;

export const resourceHref = iri => routeHref("data", { thing: iri });

/** Return the text for a term. A resource has its label only if that is cached: see `requestLabel`. */
export function termText(term) {
  if (!term) return "";
  if (term.type === "uri") return unitSymbol(term.value) ?? cachedLabel(term.value) ?? shortName(term.value);
  if (term.type === "bnode") return `_:${term.value}`;
  if (term.type === "triple")
    return `« ${["subject", "predicate", "object"].map(part => termText(term.value[part])).join(" ")} »`;
  const number = termToNumber(term);
  if (number !== null && LONG_FRACTION.test(term.value)) {
    const text = String(Number(Math.abs(number) < 1 ? number.toPrecision(6) : number.toFixed(6)));
    return isRounded(text, term.value) ? `≈${text}` : text;
  }
  const timestamp = termToTimestamp(term);
  if (timestamp === null) return term.value;
  return TIME_WITH_ZONE.test(term.value) ? formatDateTime(timestamp) : term.value.replace("T", " ");
}

/** Render a resource as a link, and a literal of more than `maxLength` characters as a button that opens it. */
export function renderTerm(term, maxLength = MAX_CELL_CHARACTERS) {
  if (!term) return "";
  if (term.type === "uri") return renderResourceLink(term.value);
  const text = termText(term);
  const lang = term["xml:lang"];
  const language = lang ? { lang, dir: term["its:dir"] ?? "auto" } : {};
  if (text.length > maxLength) return renderLongText(text, maxLength, language);
  const title = serializeTerm(term);
  if (termToTimestamp(term) === null) return el("span", { title, ...language }, text);
  const zoneNote = TIME_WITH_ZONE.test(term.value) ? `\nShown in your time zone, ${LOCAL_TIME_ZONE}` : "";
  return el("time", { title: title + zoneNote }, text);
}

/** Render a term in N-Triples syntax, with full IRIs, datatypes and language tags. */
export function renderExactTerm(term, maxLength = MAX_CELL_CHARACTERS) {
  if (!term) return "";
  const text = serializeTerm(term);
  if (term.type === "uri") return el("a", { class: "resource", href: resourceHref(term.value) }, text);
  return text.length > maxLength ? renderLongText(text, maxLength) : text;
}

/** Render a link to a resource's page. Its text changes to the resource's label when that arrives. */
export function renderResourceLink(iri) {
  const symbol = unitSymbol(iri);
  const link = el("a", { class: "resource", href: resourceHref(iri), title: iri }, symbol ?? shortName(iri));
  if (symbol === null)
    requestLabel(
      iri,
      label => {
        link.textContent = label;
      },
      link,
    );
  return link;
}

/** Render a link to a resource's page, whose text is cut in the middle if it has too little room. */
export function renderCuttableLink(term, formatName = name => name) {
  const link = el("a", { class: "resource", href: resourceHref(term.value), title: term.value });
  const showName = () => setCuttableText(link, formatName(termText(term)));
  showName();
  requestLabel(term.value, showName, link);
  return link;
}

function renderLongText(text, maxLength, attributes = {}) {
  const previewLength = Math.max(maxLength, 2 * MAX_CELL_CHARACTERS);
  const preview = text.length > previewLength ? `${text.slice(0, previewLength)}…` : text;
  const showText = () => showDialog("Full text", el("pre", { tabindex: 0, ...attributes }, text));
  return button(preview, showText, { class: "text", ...attributes });
}
