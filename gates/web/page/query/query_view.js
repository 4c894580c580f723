// The Query view: any number of query panels, each with its own tab. Their texts and alerts are saved in the browser,
// and the URL holds the current panel's last query.

import { hasToken, session } from "../api/session.js";
import { el, setText } from "../ui/dom.js";
import { icon, iconButton } from "../ui/icons.js";
import { navigate, recordRoute } from "../ui/router.js";
import { generateKey, loadDraft, saveDraft } from "../ui/storage.js";
import { tabForKey } from "../ui/tabs.js";
import { showToast } from "../ui/toast.js";
import { QueryPanel } from "./query_panel.js";
import { readQueryParameters } from "./query_route.js";
import { queryTitle } from "./query_title.js";
import { QUERY_KEY_PREFIX, SavedQueries } from "./saved_queries.js";

const DEFAULT_QUERY = "SELECT ?subject ?predicate ?object\nWHERE { ?subject ?predicate ?object }\nLIMIT 100";

// Browsers keep history entries across upgrades of the page, so the key `sheet` must not change.
const routeOf = panel => ({ parameters: panel.routeParameters, state: { sheet: panel.id } });
const createCounter = () => el("span", { class: "counter", title: "Unseen changes", hidden: true });

/** The view with the query tabs. */
export class QueryView {
  id = "query";
  title = "Query";
  icon = "SquareTerminal";
  badge = createCounter();
  pageTitle = document.title;

  constructor() {
    this.panelsById = new Map();
    this.tabsById = new Map();
    this.tabList = el("div", {
      role: "tablist",
      "aria-label": "Queries",
      on: { keydown: event => this.handleKey(event) },
    });
    this.element = el(
      "div",
      { class: "query-view" },
      el("h2", { class: "visually-hidden" }, "Query"),
      el(
        "div",
        { class: "query-tabs" },
        this.tabList,
        iconButton("Plus", "New query", () => this.openEmptyPanel()),
      ),
    );
    this.savedQueries = new SavedQueries();
    for (const [id, state] of this.savedQueries.load()) this.restorePanel(id, state);
    this.showPanel(this.panelsById.get(loadDraft("current")) ?? this.panels[0] ?? this.addPanel(DEFAULT_QUERY));
    addEventListener("focus", () => this.element.offsetParent && this.onShow());
    session.addEventListener("change", () => hasToken() && this.restartAlerts());
  }

  get panels() {
    return [...this.panelsById.values()];
  }

  getRoute() {
    return routeOf(this.currentPanel);
  }

  onShow() {
    this.currentPanel.alerts.markSeen();
  }

  /** After a link, Back or a reload, restore the query in the panel that already has it, if there is one. */
  onNavigate(parameters, state) {
    const route = readQueryParameters(parameters);
    const ownPanel = this.panelsById.get(state?.sheet);
    if (route.sparql === null) {
      if (ownPanel) this.showPanel(ownPanel);
      return;
    }
    const panel =
      ownPanel ?? this.panels.find(({ text }) => text === route.sparql) ?? this.openLinkedQuery(route.sparql);
    this.showPanel(panel);
    panel.restore(route);
    recordRoute("query", routeOf(panel), true);
  }

  /** Add a panel that shows results first. It replaces the example query if the user has not touched that. */
  openLinkedQuery(sparql) {
    const example = this.panels.find(({ text, lastRunSparql }) => text === DEFAULT_QUERY && lastRunSparql === null);
    if (example) this.removePanel(example);
    const panel = this.addPanel(sparql);
    panel.setEditorOpen(false);
    return panel;
  }

  restorePanel(id, saved) {
    const panel = this.addPanel(saved.text, id);
    panel.setEditorOpen(!saved.isEditorHidden);
    if (saved.alert) {
      panel.run(saved.alert.sparql, true);
      panel.alerts.unseenCount = saved.alert.unseenCount ?? 0;
      panel.alerts.setTrigger(saved.alert.trigger);
    }
    return panel;
  }

  /** Subscribe again for the alerts that failed before the user logged in. */
  restartAlerts() {
    for (const panel of this.panels)
      if (panel.alerts.isEnabled && !panel.results.isLive) panel.run(panel.lastRunSparql, true);
  }

  addPanel(text, id = generateKey(QUERY_KEY_PREFIX)) {
    const save = () => this.savedQueries.save(id, panel.savedState, panel.lastRunSparql !== null);
    const panel = new QueryPanel(id, text, {
      onChange: () => {
        if (!this.panelsById.has(id)) return;
        save();
        this.updateTab(panel);
      },
      // Running another query in the same panel replaces the history entry.
      onRouteChange: () => {
        if (!panel.element.offsetParent) return;
        save();
        recordRoute("query", routeOf(panel), true);
      },
      onReveal: () => {
        navigate("query");
        if (this.panelsById.has(id)) this.selectPanel(panel);
      },
    });
    const attributes = {
      type: "button",
      role: "tab",
      id: `tab-${id}`,
      "aria-controls": id,
      "aria-keyshortcuts": "Delete",
    };
    // A tab must not contain a button, so keyboard users close it with Delete (WAI-ARIA Authoring Practices, Tabs).
    const closeIcon = el("span", { class: "close-tab", title: "Close (Delete key)", "aria-hidden": "true" }, icon("X"));
    const click = ({ target }) => (closeIcon.contains(target) ? this.closePanel(panel) : this.selectPanel(panel));
    this.panelsById.set(id, panel);
    this.tabsById.set(
      id,
      el("button", { ...attributes, on: { click } }, el("span"), createCounter(), icon("Bell"), closeIcon),
    );
    this.tabList.append(this.tabsById.get(id));
    this.element.append(panel.element);
    this.updateTab(panel);
    return panel;
  }

  removePanel(panel) {
    this.panelsById.delete(panel.id);
    this.tabsById.get(panel.id).remove();
    this.tabsById.delete(panel.id);
    panel.element.hidden = true;
    panel.close();
    this.savedQueries.remove(panel.id);
  }

  /** Update a panel's title, and the counts of unseen changes on its tab, in the sidebar and in the browser's tab. */
  updateTab(panel) {
    const [title, counter] = this.tabsById.get(panel.id).children;
    const total = this.panels.reduce((sum, { alerts }) => sum + alerts.unseenCount, 0);
    setText(title, queryTitle(panel.text));
    this.tabsById.get(panel.id).classList.toggle("has-alerts", panel.alerts.isEnabled);
    showCount(counter, panel.alerts.unseenCount);
    showCount(this.badge, total);
    document.title = total ? `(${this.badge.textContent}) ${this.pageTitle}` : this.pageTitle;
  }

  showPanel(selected) {
    this.currentPanel = selected;
    for (const panel of this.panels) {
      const tab = this.tabsById.get(panel.id);
      panel.element.hidden = panel !== selected;
      tab.setAttribute("aria-selected", String(panel === selected));
      tab.tabIndex = panel === selected ? 0 : -1;
    }
    this.tabsById.get(selected.id).scrollIntoView({ block: "nearest", inline: "nearest" });
    saveDraft("current", selected.id);
    if (this.element.isConnected) selected.alerts.markSeen();
  }

  selectPanel(panel) {
    recordRoute("query", routeOf(panel));
    this.showPanel(panel);
  }

  handleKey(event) {
    if (event.key === "Delete") this.closePanel(this.currentPanel);
    const id = tabForKey([...this.panelsById.keys()], this.currentPanel.id, event);
    if (id === undefined) return;
    this.selectPanel(this.panelsById.get(id));
    this.tabsById.get(id).focus();
  }

  openEmptyPanel() {
    this.selectPanel(this.addPanel(""));
    this.currentPanel.editor.focus();
  }

  closePanel(panel) {
    const { id, savedState } = panel;
    const index = this.panels.indexOf(panel);
    panel.alerts.markSeen();
    this.removePanel(panel);
    if (panel === this.currentPanel)
      this.selectPanel(this.panels[index] ?? this.panels.at(-1) ?? this.addPanel(DEFAULT_QUERY));
    this.tabsById.get(this.currentPanel.id).focus();
    showToast(`Closed “${queryTitle(savedState.text)}”.`, [
      "Undo",
      () => {
        navigate("query");
        this.selectPanel(this.restorePanel(id, savedState));
      },
    ]);
  }
}

function showCount(counter, count) {
  counter.hidden = count === 0;
  setText(counter, count > 99 ? "99+" : String(count || ""));
}
