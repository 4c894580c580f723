// The recent notifications of live results, with the rows that each one added, changed and removed.

import { termText } from "../rdf/term_view.js";
import { termToTimestamp } from "../rdf/terms.js";
import { findUnitVariable } from "../rdf/units.js";
import { throttle } from "../ui/batching.js";
import { el, pluralize } from "../ui/dom.js";
import { formatTime } from "../ui/format.js";
import { changedVariables } from "./row_pairing.js";

const MAX_NOTIFICATIONS = 50;
const MAX_ROWS_PER_KIND = 5;
const MAX_TERM_CHARACTERS = 80;

/** Describe a row in one line. With `before`, show the old value of each changed cell too. */
export function describeRow(variables, row, before = row) {
  const changedNames = changedVariables(variables, before, row);
  const text = term => termText(term).slice(0, MAX_TERM_CHARACTERS);
  // A new reading always has a new time, which would only distract from its value.
  const isTime = name => termToTimestamp(row[name]) !== null;
  const omittedNames = changedNames.every(isTime) ? [] : changedNames.filter(isTime);
  const unitName = findUnitVariable(variables, [row]);
  return variables
    .filter(name => !omittedNames.includes(name) && (row[name] || before[name]))
    .map((name, index) => {
      const separator = name === unitName ? " " : " · ";
      return (
        (index ? separator : "") + (changedNames.includes(name) ? `${text(before[name])} → ` : "") + text(row[name])
      );
    })
    .join("");
}

/** List of the latest changes to a QueryResults, newest first. */
export class ChangeLog {
  constructor(results) {
    this.results = results;
    this.notifications = [];
    this.list = el("ol", { class: "log", tabindex: 0, "aria-label": "Changes, newest first" });
    this.placeholder = el("p", { class: "placeholder" }, "No changes yet");
    this.element = el(
      "div",
      { class: "change-log", hidden: true },
      el("h3", {}, "Recent changes"),
      this.list,
      this.placeholder,
    );
    const scheduleDraw = throttle(() => this.draw(), 250);
    results.addEventListener("reset", () => {
      this.notifications = [];
      this.draw();
    });
    results.addEventListener("change", ({ detail }) => {
      this.record(detail);
      scheduleDraw();
    });
  }

  setVisible(isVisible) {
    this.element.hidden = !isVisible;
    this.draw();
  }

  record({ isCatchUp, receivedAt, added, removed, changed }) {
    const lines = [
      ...added.slice(0, MAX_ROWS_PER_KIND).map(row => ({ kind: "Added", style: "success", row })),
      ...changed
        .slice(0, MAX_ROWS_PER_KIND)
        .map(([before, row]) => ({ kind: "Changed", style: "warning", row, before })),
      ...removed.slice(0, MAX_ROWS_PER_KIND).map(row => ({ kind: "Removed", style: "error", row })),
    ];
    const omittedCount = added.length + changed.length + removed.length - lines.length;
    this.notifications = [
      { isCatchUp, receivedAt, lines, omittedCount },
      ...this.notifications.slice(0, MAX_NOTIFICATIONS - 1),
    ];
  }

  draw() {
    if (this.element.hidden) return;
    this.placeholder.hidden = this.notifications.length > 0;
    this.list.replaceChildren(
      ...this.notifications.map(({ isCatchUp, receivedAt, lines, omittedCount }) =>
        el(
          "li",
          {},
          el("time", { class: "muted" }, formatTime(receivedAt), isCatchUp && " (after reconnecting)"),
          el(
            "div",
            {},
            ...lines.map(({ kind, style, row, before }) =>
              el(
                "div",
                {},
                el("span", { class: `badge ${style}` }, kind),
                " ",
                describeRow(this.results.variables, row, before),
              ),
            ),
            omittedCount > 0 && el("div", { class: "muted" }, `and ${pluralize(omittedCount, "more row")}`),
          ),
        ),
      ),
    );
  }
}
