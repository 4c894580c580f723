// The table of the broker's histories in the Data view.

import { fetchHistories } from "../api/histories.js";
import { patchChildren } from "../charts/patch.js";
import { el } from "../ui/dom.js";
import { Poller } from "../ui/poller.js";
import { renderAge } from "../ui/relative_time.js";
import { routeHref } from "../ui/router.js";
import { renderTable } from "../ui/table.js";

const POLL_INTERVAL_MS = 30_000;
const HEADINGS = ["History", "Records", "First point", "Last point"];

/** Section with a link to the page of each history. It is hidden if the user may read none. */
export class HistoryList {
  constructor() {
    this.body = el("tbody");
    this.element = el(
      "section",
      { class: "history-list", "aria-label": "Histories", hidden: true },
      el("h3", {}, "Histories"),
      renderTable("Histories", HEADINGS, this.body),
    );
    this.poller = new Poller(signal => this.refresh(signal), POLL_INTERVAL_MS);
  }

  async refresh(signal) {
    // If this request fails, so do those of the dataset's overview, which reports the error.
    const histories = await fetchHistories(signal).catch(() => null);
    if (!histories) return;
    this.element.hidden = histories.length === 0;
    patchChildren(this.body, histories.map(renderRow));
  }
}

/** Describe what a history records, as in "kwh of each school". */
export const describeHistory = ({ key, value }) => `${value} of each ${key.join(" and ")}`;

function renderRow(history) {
  const { name, first, last } = history;
  const link = el("a", { class: "resource", href: routeHref("data", { history: name }) }, name);
  const cells = [link, describeHistory(history), renderTime(first), renderTime(last)];
  return el("tr", {}, ...cells.map(content => el("td", {}, content)));
}

const renderTime = time => (time ? renderAge(Date.parse(time)) : "None");
