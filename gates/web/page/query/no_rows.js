// What the Query view shows in place of empty results.

import { sendQuery } from "../api/broker.js";
import { hasToken, isAnonymous } from "../api/session.js";
import { diagnose } from "../diagnosis/diagnose.js";
import { renderDiagnosis } from "../diagnosis/diagnosis_view.js";
import { inAnyGraph } from "../data/dataset_statistics.js";
import { emptyState } from "../ui/controls.js";
import { el, preventOverlap, statusLine, toolRow } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";

const RECHECK_INTERVAL_MS = 3_000;

/** Create the placeholder for a QueryResults without rows. `runText(sparql)` runs a corrected query. */
export function createNoRowsPlaceholder(results, runText) {
  const element = el("div", { class: "no-rows" });
  let controller = null; // cancels the requests about the current empty results
  let checkForData = null;
  let recheckTimer = null;
  const clear = () => {
    controller?.abort();
    controller = checkForData = null;
    element.replaceChildren();
  };
  const createDiagnoseButton = (iconName, text, signal) => {
    const status = statusLine();
    const control = labeledButton(iconName, text, () => run());
    const run = preventOverlap(control, async () => {
      status.show("Checking…");
      try {
        const diagnosis = await diagnose(results.sparql, signal);
        if (signal.aborted) return;
        const hadFocus = element.contains(document.activeElement);
        element.replaceChildren(
          renderDiagnosis(diagnosis, runText, createDiagnoseButton("RefreshCw", "Check again", signal)),
        );
        if (hadFocus) element.querySelector("h3").focus();
      } catch (error) {
        status.show(`The query could not be checked: ${error.message}`, true);
      }
    });
    return toolRow(control, status.element);
  };
  for (const type of ["reset", "rejected"]) results.addEventListener(type, clear);
  results.addEventListener("rows", () => {
    if (results.bag.size > 0) clear();
    if (results.bag.size > 0 || controller) return;
    const { signal } = (controller = new AbortController());
    const noMatches = emptyState(
      "Inbox",
      "No rows",
      "Nothing matches this query at the moment.",
      createDiagnoseButton("CircleHelp", "Why no rows?", signal),
    );
    const noData = createNoDataState();
    element.replaceChildren(noMatches);
    checkForData = async () => {
      const response = await sendQuery(`ASK { ${inAnyGraph("?s ?p ?o")} }`, {}, signal).catch(() => null);
      if (response?.results.boolean === false) noMatches.replaceWith(noData);
      else noData.replaceWith(noMatches);
      // A live query is not notified of new data that it does not match.
      if (!results.isLive || noData.offsetParent === null) return;
      clearTimeout(recheckTimer);
      recheckTimer = setTimeout(checkForData, RECHECK_INTERVAL_MS);
    };
    checkForData();
  });
  // The user may come back from importing data.
  new IntersectionObserver(entries => entries.at(-1).isIntersecting && checkForData?.()).observe(element);
  return element;
}

function createNoDataState() {
  return emptyState(
    "Database",
    hasToken() || isAnonymous() ? "The broker has no data that you may read" : "The broker has no data yet",
    "Import an RDF or CSV file, or start the live sample.",
    el("a", { class: "button", href: routeHref("data") }, "Import data or try the sample"),
  );
}
