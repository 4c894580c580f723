// The table of subscribed queries. Queries that the broker evaluates together share a row.

import { FULL_EVALUATION_PREFIX } from "../api/broker.js";
import { queryTitle } from "../query/query_title.js";
import { emptyState } from "../ui/controls.js";
import { showDialog } from "../ui/dialog.js";
import { button, el } from "../ui/dom.js";
import { routeHref } from "../ui/router.js";
import { badge } from "./figures.js";
import { PolledTable } from "./polled_table.js";

const PROLOGUE = /^(?:\s*(?:#.*|(?:PREFIX|BASE)[^>\n]*>))*/i;
const MAX_PREVIEW_CHARACTERS = 300;

export function createSubscriptionsPanel() {
  let latestGroups = [];
  const renderButton = ({ query }) =>
    button("Details", () => showDetails(latestGroups.find(group => group.query === query)));
  const table = new PolledTable(
    "Subscriptions",
    [
      ["Name", ({ query }) => queryTitle(query), "name"],
      ["Evaluation", renderEvaluation],
      [
        "Query",
        ({ query }) => el("code", {}, query.replace(PROLOGUE, "").slice(0, MAX_PREVIEW_CHARACTERS)),
        "clipped secondary",
      ],
      ["Variants", ({ queries }) => queries, "number secondary"],
      ["Action", renderButton, "actions"],
    ],
    {
      id: "units",
      key: ({ query }) => query,
      placeholder: emptyState(
        "Bell",
        "No subscriptions",
        "The live queries of all clients appear here.",
        el("a", { class: "button", href: routeHref("query") }, "Write a query"),
      ),
    },
  );
  return {
    id: "subscriptions",
    title: "Subscriptions",
    element: table.element,
    show({ subscriptions }) {
      latestGroups = subscriptions;
      table.show(subscriptions);
    },
  };
}

function renderEvaluation({ evaluation }) {
  return evaluation.startsWith(FULL_EVALUATION_PREFIX)
    ? badge("Re-evaluated", "warning")
    : badge("Incremental", "success");
}

function showDetails(group) {
  showDialog(
    queryTitle(group.query),
    el("p", {}, renderEvaluation(group), " ", group.evaluation.replace(FULL_EVALUATION_PREFIX, "Reason: ")),
    group.queries > 1 &&
      el("p", {}, `This is one of ${group.queries} similar queries that the broker evaluates together.`),
    el("pre", { tabindex: 0 }, group.query),
    el("a", { href: routeHref("query", { sparql: group.query }) }, "Open this query"),
  );
}
