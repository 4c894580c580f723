// The figures of validation, as /health reports them.

import { showDialog } from "../ui/dialog.js";
import { button, el, pluralize, setText, toolRow } from "../ui/dom.js";
import { routeHref } from "../ui/router.js";
import { formatSeconds } from "./figures.js";
import { setContent } from "./polled_table.js";

const FIGURES = [
  ["Violations", health => health.violations],
  ["Warnings", health => health.warnings],
  ["Validated graphs", health => health.graphs],
  ["Refused as invalid", health => (health.refuse ? health.refused : "Off")],
  ["Refused at a limit", health => health.over_limit],
  ["Time spent", health => formatSeconds(health.busy_s)],
];

/** Create a section that is hidden on a broker without validation. Return { element, show(health) }. */
export function createValidationSummary() {
  let unsupported = [];
  const figures = FIGURES.map(([title]) => el("div", {}, el("dt", {}, title), el("dd")));
  const shapeCount = el("span", { class: "muted" });
  const skippedButton = button("", () =>
    showDialog("Skipped parts of the shapes", el("pre", { tabindex: 0 }, unsupported.join("\n"))),
  );
  const element = el(
    "section",
    { id: "validation-summary", class: "titled", hidden: true },
    toolRow(
      el("h3", {}, "Validation"),
      shapeCount,
      skippedButton,
      el("span", { class: "spacer" }),
      el("a", { href: routeHref("validation") }, "Open the report"),
    ),
    el("dl", { class: "cards" }, ...figures),
  );
  const show = ({ validation }) => {
    element.hidden = !validation;
    if (!validation) return;
    ({ unsupported } = validation);
    setText(shapeCount, pluralize(validation.shapes, "shape"));
    setText(skippedButton, `${pluralize(validation.skipped, "unsupported part")} skipped…`);
    skippedButton.hidden = validation.skipped === 0;
    FIGURES.forEach(([, read], index) => setContent(figures[index].lastChild, read(validation)));
  };
  return { element, show };
}
