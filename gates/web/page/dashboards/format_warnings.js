// The warnings of dashboard_check.js in the page: on a tile, above the tiles, and before an import.

import { confirmDialog, showDialog } from "../ui/dialog.js";
import { el, pluralize } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { checkDashboard } from "./dashboard_check.js";
import { describeProblem } from "./dashboard_format.js";

const MAX_LISTED_WARNINGS = 20;

/** Return the texts of the warnings about a tile's definition. */
export const findTileWarnings = definition =>
  checkDashboard({ tiles: [definition] }).warnings.map(({ message }) => message);

/** Create a button that shows the warnings about a tile, or return null if there are none. */
export const createTileWarning = definition =>
  createWarningButton(
    findTileWarnings(definition),
    "invalid setting",
    "An editor can correct this under Edit, in the tile's menu.",
  );

/** Create a button that shows the warnings about a dashboard's own settings, or return null if there are none. */
export const createSettingsWarning = dashboard =>
  createWarningButton(
    checkDashboard({ ...dashboard, tiles: [] }).warnings.map(describeProblem),
    "invalid dashboard setting",
    "An editor can remove unknown keys by saving Settings and variables, in the dashboard's menu.",
  );

function createWarningButton(warnings, noun, advice) {
  if (warnings.length === 0) return null;
  const text = pluralize(warnings.length, noun);
  const showDetails = () => showDialog(text, renderWarnings(warnings), el("p", { class: "muted" }, advice));
  return labeledButton("TriangleAlert", text, showDetails, { class: "format-warning", "aria-haspopup": "dialog" });
}

/** Ask whether to import a file in spite of its warnings. Return a promise of the answer. */
export const confirmImport = (fileName, warnings) =>
  confirmDialog({
    title: `${fileName} has ${pluralize(warnings.length, "invalid setting")}`,
    content: [
      renderWarnings(warnings.map(describeProblem)),
      el("p", { class: "muted" }, "Correct the file and import it again, or import it as it is."),
    ],
    action: "Import anyway",
    isDestructive: true,
  });

/** Render the texts of warnings as a list of sentences. */
export function renderWarnings(warnings) {
  const toSentence = text => `${text[0].toUpperCase()}${text.slice(1)}${text.endsWith("?") ? "" : "."}`;
  const omittedCount = warnings.length - MAX_LISTED_WARNINGS;
  return el(
    "ul",
    { class: "format-warnings notice warning" },
    ...warnings.slice(0, MAX_LISTED_WARNINGS).map(text => el("li", {}, toSentence(text))),
    omittedCount > 0 && el("li", {}, `And ${omittedCount} more.`),
  );
}
