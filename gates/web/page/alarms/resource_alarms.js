// The open alarms on a resource's page.

import { getJson } from "../api/broker.js";
import { hasAlarms, paths } from "../api/settings.js";
import { renderTerm, shortName, termText } from "../rdf/term_view.js";
import { createProblemNotice } from "../results/results_status.js";
import { el } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import { buildOpenAlarmsQuery } from "./alarm_query.js";
import { RecoveringResults } from "../results/recovering_results.js";

/** Live notices of the open alarms about a resource. The element is hidden while there are none. */
export class ResourceAlarms {
  /** @param onProperties Called with the IRIs of the quantities of the open alarms, and whether it is the first call. */
  constructor(onProperties) {
    this.onProperties = onProperties;
    this.rules = {};
    this.results = new RecoveringResults();
    // Without this notice, a failed subscription would look as if the resource had no open alarms.
    this.problemNotice = createProblemNotice(this.results);
    this.element = el("div", { class: "resource-alarms", role: "status", hidden: true });
    for (const type of ["rows", "state"]) this.results.addEventListener(type, () => this.render());
    this.results.addEventListener("rows", () => this.reportProperties());
  }

  async reportProperties() {
    if (!this.results.hasResults) return;
    const listNames = () => this.results.rows().map(({ rule }) => shortName(rule.value));
    if (listNames().length > 0) {
      // A reload may have changed a rule since its last alarm.
      ({ rules: this.rules } = await getJson(paths.alarms).catch(() => ({ rules: this.rules })));
    }
    // An alarm may have cleared during the request, so the names are read again.
    const properties = listNames().flatMap(name => this.rules[name]?.properties ?? []);
    this.onProperties(properties, !this.hasReportedProperties);
    this.hasReportedProperties = true;
  }

  /** Subscribe to the alarms about a resource, unless the broker has no alarm rule. */
  subscribe(iri) {
    if (hasAlarms) this.results.follow(buildOpenAlarmsQuery(iri));
  }

  render() {
    const notices = this.results.rows().map(renderAlarm);
    if (this.results.problem) notices.push(this.problemNotice);
    this.element.replaceChildren(...notices);
    this.element.hidden = notices.length === 0;
  }

  destroy() {
    this.onProperties = () => {};
    this.results.unfollow();
  }
}

function renderAlarm({ rule, since, value, unit, seenAt, missingSince }) {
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
      value ? `, at ${termText(value)} ${termText(unit)}`.trimEnd() : "",
      seenAt ? ", acknowledged" : "",
      missingSince ? ". The sensor is missing." : "",
    ),
    el("a", { href: routeHref("alarms") }, "All alarms"),
  );
}
