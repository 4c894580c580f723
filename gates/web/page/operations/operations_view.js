// The Operations view: an overview, and panels with details. It polls the broker while it is visible.
//
// A panel is { id, title, element, show(report) }. A report holds the responses of one poll, and the MetricHistory.

import { getJson, getText } from "../api/broker.js";
import { awaitNetwork } from "../api/connection_error.js";
import { fetchAsUser } from "../api/session.js";
import { paths } from "../api/settings.js";
import { segmentedControl } from "../ui/controls.js";
import { el, setText, viewHeader } from "../ui/dom.js";
import { recordRoute } from "../ui/router.js";
import { createConnectionsPanel } from "./connections_panel.js";
import { createErrorsPanel } from "./errors_panel.js";
import { MetricHistory } from "./metric_history.js";
import { createMetricsPanel } from "./metrics_panel.js";
import { createOverviewPanel } from "./overview_panel.js";
import { Poller } from "../ui/poller.js";
import { createSubscriptionsPanel } from "./subscriptions_panel.js";
import { createTriggersPanel } from "./triggers_panel.js";

const POLL_INTERVAL_MS = 2000;

export function createOperationsView() {
  const metrics = new MetricHistory();
  const poller = new Poller(refresh, POLL_INTERVAL_MS);
  const triggersPanel = createTriggersPanel();
  const panels = [
    createOverviewPanel(),
    triggersPanel,
    createSubscriptionsPanel(),
    createConnectionsPanel(() => poller.refreshNow()),
    createErrorsPanel(),
    createMetricsPanel(),
  ];
  let currentPanel = panels[0];
  const getRoute = () => ({ parameters: currentPanel === panels[0] ? {} : { panel: currentPanel.id } });
  const switcher = segmentedControl("Section", panels, id => {
    selectPanel(id);
    if (currentPanel === triggersPanel) poller.refreshNow();
    recordRoute("operations", getRoute());
  });
  const problem = el("output", { id: "operations-state", class: "notice error", hidden: true });
  const content = el("div", { hidden: true }, ...panels.map(panel => panel.element));

  function selectPanel(id) {
    currentPanel = panels.find(panel => panel.id === id) ?? panels[0];
    switcher.select(currentPanel.id);
    for (const panel of panels) panel.element.hidden = panel !== currentPanel;
  }

  /** Show a problem instead of the panels, which would otherwise still say that the broker is healthy. */
  function setProblem(text) {
    problem.hidden = !text;
    content.hidden = switcher.element.hidden = Boolean(text);
    setText(problem, text);
  }

  async function refresh(signal) {
    try {
      const { metricsText, scrapedAt, ...report } = await fetchReport(currentPanel === triggersPanel);
      if (signal.aborted) return;
      metrics.add(metricsText, scrapedAt);
      setProblem("");
      for (const panel of panels) panel.show({ ...report, metrics });
    } catch (error) {
      if (signal.aborted) return;
      if (error.status === 403) poller.stop(); // each further poll would add an entry to the list of errors
      const isDenied = error.status === 401 || error.status === 403;
      setProblem(
        isDenied
          ? `For administrators: ${error.message}`
          : `Cannot load the broker's state (${error.message}). Retrying…`,
      );
    }
  }

  const header = viewHeader(el("h2", { class: "spacer" }, "Operations"), switcher.element);
  return {
    id: "operations",
    title: "Operations",
    icon: "Activity",
    element: el("div", { class: "view operations" }, header, problem, content),
    getRoute,
    onNavigate: parameters => {
      selectPanel(parameters.get("panel"));
      triggersPanel.reveal(parameters.get("trigger"));
      if (currentPanel === triggersPanel) poller.refreshNow();
    },
    onShow: () => poller.start(),
    onHide: () => poller.stop(),
  };
}

/** Fetch the responses of one poll. Those of /triggers can be large, so they are optional. */
async function fetchReport(includesTriggers) {
  const metricsText = await getText(paths.metrics, "text/plain"); // first and alone, so that a denied poll is one request
  const scrapedAt = Date.now();
  const [health, ...lists] = await Promise.all([
    // Not getJson, because a stuck broker sends its health with status 503.
    fetchAsUser(paths.health).then(response => awaitNetwork(response.json())),
    ...[paths.alerts, paths.subscriptions, paths.connections, paths.errors].map(path => getJson(path)),
    includesTriggers && getJson(paths.triggers),
  ]);
  return Object.assign({ metricsText, scrapedAt, health }, ...lists);
}
