// What each alarm rule watches, and the warnings about rules.

import { getJson } from "../api/broker.js";
import { paths } from "../api/settings.js";
import { renderMessage } from "../operations/figures.js";
import { setContent } from "../operations/polled_table.js";
import { el, pluralize, setText } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { Poller } from "../ui/poller.js";
import { renderTable } from "../ui/table.js";

const POLL_INTERVAL_MS = 3000;
const TITLES_BY_FIELD = { watched: "Watched", pending: "Pending", open: "Open" };

/** Collapsible table of the rules, which is refreshed while its `poller` runs. */
export class RuleList {
  constructor() {
    this.poller = new Poller(() => this.refresh(), POLL_INTERVAL_MS);
    this.summary = el("summary");
    this.body = el("tbody");
    const headings = Object.values(TITLES_BY_FIELD).map(title => [title, { class: "number" }]);
    const table = renderTable("Rules", ["Rule", ...headings], this.body, { tabindex: 0 });
    this.warning = el("p", { class: "notice warning", role: "status", tabindex: 0, hidden: true });
    this.details = el("details", { hidden: true }, this.summary, table);
    this.element = el("div", { class: "alarm-rules" }, this.details, this.warning);
  }

  async refresh() {
    try {
      const rules = Object.entries((await getJson(paths.alarms)).rules);
      const warnings = rules.filter(([, { warning }]) => warning).map(([name, { warning }]) => `${name}: ${warning}`);
      this.show(rules, warnings.join("\n"));
    } catch (error) {
      this.show([], `The rules cannot be shown: ${error.message}`);
    }
  }

  show(rules, warning) {
    setText(this.summary, pluralize(rules.length, "rule"));
    this.body.replaceChildren(...rules.map(renderRule));
    this.details.hidden = rules.length === 0;
    setContent(this.warning, renderMessage(warning));
    this.warning.hidden = !warning;
  }
}

function renderRule([name, counts]) {
  const renderCount = field => el("td", { class: "number" }, field in counts ? formatNumber(counts[field]) : "–");
  return el("tr", {}, el("td", {}, name), ...Object.keys(TITLES_BY_FIELD).map(renderCount));
}
