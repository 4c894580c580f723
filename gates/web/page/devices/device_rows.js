// The cells of a device's row in the list.

import { cachedLabel, requestLabel } from "../rdf/labels.js";
import { resourceHref, shortName, termText } from "../rdf/term_view.js";
import { el } from "../ui/dom.js";
import { formatDateTime, limitText } from "../ui/format.js";
import { icon } from "../ui/icons.js";
import { renderAge } from "../ui/relative_time.js";
import { isDiagnostic } from "./reading_vocabulary.js";

export const COLUMN_TITLES = ["Device", "Place", "Values", "Last reading", "Status"];
const MAX_VALUES = 12; // more do not fit into a row

/** Return the nodes in each cell, for a result of `assessDevices`. `onLabel` is called when a quantity gets its label. */
export function renderCells({ iri, name, place, readings, timestamp, alarms, isSilent }, onLabel) {
  const shownReadings = readings
    .toSorted(
      (a, b) => isDiagnostic(a.property.value) - isDiagnostic(b.property.value) || a.quantity.localeCompare(b.quantity),
    )
    .slice(0, MAX_VALUES);
  const values = shownReadings.flatMap(reading => [renderReading(reading, onLabel), " "]);
  return [
    [renderName({ iri, name })],
    place ? [renderName(place)] : [],
    [el("div", { class: "device-values" }, ...values, readings.length > MAX_VALUES && "…")],
    [timestamp === null ? el("span", {}, readings.length > 0 ? "Unknown" : "Never") : renderAge(timestamp)],
    [el("div", { class: "device-status" }, ...abridge(renderTrouble(alarms, isSilent)))],
  ];
}

/** Render a badge for each row of OPEN_ALARMS_QUERY, or else one that says that a device is silent. */
export function renderTrouble(alarms, isSilent) {
  if (alarms.length === 0) return isSilent ? [el("span", { class: "badge warning" }, "Silent")] : [];
  return alarms
    .toSorted((a, b) => a.rule.value.localeCompare(b.rule.value))
    .map(({ rule, since }) =>
      el(
        "span",
        { class: "badge error alarm-badge", title: `Open alarm ${shortName(rule.value)} since ${termText(since)}` },
        icon("Bell"),
        el("span", { class: "visually-hidden" }, "Alarm: "),
        el("span", {}, shortName(rule.value)),
      ),
    );
}

/** Replace all badges but the first by their number. */
function abridge([first, ...others]) {
  const title = others.map(badge => badge.title).join("\n");
  return [first, others.length > 0 && el("span", { class: "badge error", title }, `+${others.length}`)];
}

/** Render a device or a place. The grid is a single tab stop, so the link is none. */
const renderName = ({ iri, name }) =>
  iri
    ? el("a", { class: "resource", href: resourceHref(iri), title: `${name}\n${iri}`, tabindex: -1 }, name)
    : el("span", { title: name }, name);

function renderReading({ property, value, unit, timestamp, isOutdated }, onLabel) {
  if (property.type === "uri" && cachedLabel(property.value) === null) requestLabel(property.value, onLabel);
  return el(
    "span",
    { class: isOutdated && "is-stale", title: timestamp !== null && formatDateTime(timestamp) },
    `${limitText(termText(property))} `,
    el("strong", {}, limitText(`${termText(value)} ${termText(unit)}`.trimEnd())),
  );
}
