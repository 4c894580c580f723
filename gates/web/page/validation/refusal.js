// The violations for which the broker has refused an update.

import { el } from "../ui/dom.js";
import { renderResultItem } from "./result_view.js";
import { VIOLATION } from "./severities.js";

const MAX_REPORTED_RESULTS = 20; // by the broker

/**
 * Create a list for the violations of a refused update, which goes below the update's status line.
 *
 * @returns { element, clear(), showError(error) }. `showError` takes any error of an update, and sets `status` too.
 */
export function createRefusalList(status) {
  const element = el("ul", { class: "result-list refusal", tabindex: 0, "aria-label": "Violations", hidden: true });
  const showResults = results => {
    element.hidden = results.length === 0;
    element.replaceChildren(
      ...results.map(({ focusNode, resultPath, pathText, resultMessage, value, graph }) =>
        renderResultItem({
          severity: VIOLATION,
          message: resultMessage,
          resource: focusNode,
          path: resultPath,
          pathText,
          value,
          graph: graph?.value,
        }),
      ),
    );
  };
  const showError = error => {
    const results = error.results ?? [];
    showResults(results);
    status.show(results.length ? describeRefusal(results.length) : error.message, true);
  };
  return { element, clear: () => showResults([]), showError };
}

function describeRefusal(count) {
  const violations = count === 1 ? "this violation" : "these violations";
  return `Refused: the update would add ${violations}${count < MAX_REPORTED_RESULTS ? "" : ", and perhaps more"}. Nothing has changed.`;
}
