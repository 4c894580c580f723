// The Query tab: any number of query panels, each with its own sub-tab. Their texts are saved in localStorage, and
// the URL holds the current panel's last query and whether it is live.

import { button, el, statusLine } from "./dom.js";
import { QueryPanel, queryTitle } from "./query_panel.js";
import { recordRoute } from "./router.js";
import { loadValue, saveValue, storedKeys } from "./storage.js";
import { tabForKey } from "./tabs.js";

const DEFAULT_QUERY = "SELECT * WHERE { ?s ?p ?o } LIMIT 100";
const PANEL_ID_PREFIX = "query-";

const generatePanelId = () => PANEL_ID_PREFIX + Date.now().toString(36) + Math.random().toString(36).slice(2, 6);
// Browsers keep history entries across upgrades of the page, so the key `sheet` must not change.
const routeOf = panel => ({ parameters: panel.routeParameters, state: { sheet: panel.id } });
const saveText = panel => saveValue(panel.id, { text: panel.text });
const updateTitle = panel => { panel.tab.textContent = queryTitle(panel.text); };

export function createQueryView() {
  const panelsById = new Map();
  let currentPanel = null;
  const tabList = el("div", {
    role: "tablist", class: "query-tabs", "aria-label": "Queries", on: { keydown: event => handleKey(event) },
  });
  const status = statusLine();
  const panelContainer = el("div");
  const addPanel = (text, id = generatePanelId()) => {
    const panel = new QueryPanel(id, text, {
      onEdit: () => {
        saveText(panel);
        updateTitle(panel);
      },
      // Running another query in the same panel replaces the history entry.
      onStateChange: () => {
        if (panel === currentPanel && !panelContainer.closest("[hidden]")) recordRoute("query", routeOf(panel), true);
      },
    });
    panel.tab = el("button", {
      type: "button", role: "tab", id: `tab-${id}`, "aria-controls": id, on: { click: () => selectPanel(panel) },
    });
    updateTitle(panel);
    panelsById.set(id, panel);
    tabList.append(panel.tab);
    panelContainer.append(panel.element);
    return panel;
  };
  const showPanel = selected => {
    currentPanel = selected;
    for (const panel of panelsById.values()) {
      panel.element.hidden = panel !== selected;
      panel.tab.setAttribute("aria-selected", String(panel === selected));
      panel.tab.tabIndex = panel === selected ? 0 : -1;
    }
    saveValue("current", selected.id);
    selected.onShow();
  };
  const selectPanel = panel => {
    recordRoute("query", routeOf(panel));
    showPanel(panel);
  };
  const handleKey = event => {
    const id = tabForKey([...panelsById.keys()], currentPanel.id, event);
    if (id === undefined) return;
    selectPanel(panelsById.get(id));
    currentPanel.tab.focus();
  };
  const closeCurrentPanel = () => {
    const closed = currentPanel;
    const ids = [...panelsById.keys()];
    const index = ids.indexOf(closed.id);
    closed.close();
    panelsById.delete(closed.id);
    saveValue(closed.id, null);
    selectPanel(panelsById.get(ids[index + 1] ?? ids[index - 1]) ?? addPanel(DEFAULT_QUERY));
    status.show(`${queryTitle(closed.text)} was closed. `);
    status.element.append(button("Undo", () => {
      status.show("");
      const reopened = addPanel(closed.text, closed.id);
      saveText(reopened);
      selectPanel(reopened);
    }, { class: "secondary" }));
    currentPanel.tab.focus();
  };
  const openEmptyPanel = () => {
    selectPanel(addPanel(""));
    currentPanel.editor.focus();
  };
  for (const id of storedKeys(PANEL_ID_PREFIX)) {
    const text = loadValue(id)?.text;
    if (typeof text === "string") addPanel(text, id);
  }
  showPanel(panelsById.get(loadValue("current")) ?? panelsById.values().next().value ?? addPanel(DEFAULT_QUERY));

  // After a link, Back or a reload, restore the query in the panel that already has it, if there is one.
  const onNavigate = (parameters, state) => {
    const sparql = parameters.get("sparql");
    const panelId = state?.sheet;
    if (sparql === null) {
      if (panelsById.has(panelId)) showPanel(panelsById.get(panelId));
      return;
    }
    const panel = panelsById.get(panelId) ?? [...panelsById.values()].find(({ text }) => text === sparql) ?? addPanel(sparql);
    if (!panelId) saveText(panel);
    showPanel(panel);
    panel.restore(sparql, parameters.has("live"));
    recordRoute("query", routeOf(panel), true);
  };
  const toolbar = el("div", { class: "tools" }, tabList, button("New", openEmptyPanel, { class: "secondary" }),
    button("Close", closeCurrentPanel, { class: "secondary", "aria-label": "Close this query" }), status.element);
  return {
    id: "query", title: "Query", element: el("div", {}, el("h2", {}, "Query"), toolbar, panelContainer), onNavigate,
    onShow: () => currentPanel.onShow(),
    getRoute: () => routeOf(currentPanel),
  };
}
