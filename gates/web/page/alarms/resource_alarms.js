// The open alarms on a resource's page.

import { hasAlarms } from "../api/settings.js";
import { renderTerm, shortName } from "../rdf/term_view.js";
import { QueryResults } from "../results/query_results.js";
import { el } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import { buildOpenAlarmsQuery } from "./alarm_query.js";

/** Live notices of the open alarms about a resource. The element is hidden while there are none. */
export class ResourceAlarms {
  constructor() {
    this.results = new QueryResults();
    this.element = el("div", { class: "resource-alarms", role: "status", hidden: true });
    for (const type of ["rows", "rejected"]) this.results.addEventListener(type, () => this.render());
  }

  /** Subscribe to the alarms about a resource, unless the broker has no alarm rule. */
  subscribe(iri) {
    if (hasAlarms) this.results.run(buildOpenAlarmsQuery(iri), { isLive: true });
  }

  render() {
    const notices = this.results.rows().map(renderAlarm);
    // Without this notice, a failed subscription would look as if the resource had no open alarms.
    if (this.results.error)
      notices.push(el("p", { class: "notice warning" }, `The alarms cannot be shown: ${this.results.error}`));
    this.element.replaceChildren(...notices);
    this.element.hidden = notices.length === 0;
  }

  destroy() {
    this.results.stop();
  }
}

function renderAlarm({ rule, since, seenAt }) {
  return el(
    "p",
    { class: "notice error" },
    icon("Bell"),
    el(
      "span",
      {},
      "Open alarm ",
      el("strong", {}, shortName(rule.value)),
      " since ",
      renderTerm(since),
      seenAt ? ", acknowledged" : "",
    ),
    el("a", { href: routeHref("alarms") }, "All alarms"),
  );
}
