// The list of the dashboards in the broker and in this browser.

import { emptyState } from "../ui/controls.js";
import { el } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import { watchStoredDashboards } from "./broker_store.js";
import { listDashboards } from "./dashboard_store.js";
import { BROKER, BROWSER } from "./places.js";

const PIN_INSTRUCTIONS =
  "Click View live in Data or run a query, and then click Pin. Each tile stays up to date as the data changes.";

/** Live list of links to dashboards. */
export class DashboardList {
  constructor(onError) {
    this.element = el("div", { class: "dashboard-list" });
    this.show([], true);
    this.watch = watchStoredDashboards(
      entries => this.show(entries),
      error => {
        this.show([]);
        onError(error);
      },
    );
  }

  show(storedEntries, isLoading = false) {
    const sections = [
      isLoading && el("p", { class: "muted" }, "Loading…"),
      renderSection("In the broker", "Everyone with access sees the same version.", BROKER, storedEntries),
      renderSection("In this browser", "Only you see these.", BROWSER, listDashboards()),
    ].filter(Boolean);
    this.element.replaceChildren(...(sections.length ? sections : [createPinAdvice("Put live results side by side")]));
  }
}

function renderSection(heading, description, place, entries) {
  const renderLink = ([id, title]) =>
    el(
      "a",
      { class: "card", href: routeHref("dashboards", { [place.parameter]: id }) },
      icon("LayoutDashboard"),
      el("span", {}, title),
    );
  return (
    entries.length > 0 &&
    el(
      "section",
      { "aria-label": heading },
      el("h3", {}, heading),
      el("p", { class: "muted" }, description),
      el("div", { class: "card-grid" }, ...entries.map(renderLink)),
    )
  );
}

/** Create the placeholder that says how to get tiles. */
export const createPinAdvice = title =>
  emptyState(
    "LayoutDashboard",
    title,
    PIN_INSTRUCTIONS,
    el("a", { class: "button primary", href: routeHref("data") }, "Browse data"),
    el("a", { class: "button", href: routeHref("query") }, "Write a query"),
  );
