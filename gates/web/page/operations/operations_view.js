// The Operations tab: alerts, connections, errors and metrics. It polls the broker while it is visible.

import { getJson, getText } from "../api/broker.js";
import { Chart } from "../charts/chart.js";
import { el, statusLine } from "../ui/dom.js";
import { drawHistogram, formatSeconds } from "./histogram.js";
import {
  LATENCY_ROWS, METRIC_CARDS, SUBSCRIPTION_KINDS_METRIC, UPDATE_COUNT_METRIC, UPDATE_LATENCY_METRIC,
} from "./metric_cards.js";
import { AlertSummary, ConnectionList, ErrorList } from "./operations_panels.js";
import { histogramBuckets, parseSamples, quantile, sumSamples } from "./prometheus.js";
import { formatBytes, formatCompact } from "../charts/scale.js";
import { paths } from "../api/settings.js";

const POLL_INTERVAL_MS = 2000;
const MAX_SCRAPES = 90; // three minutes
const QUANTILES = [0.5, 0.99];

export function createOperationsView() {
  const status = statusLine("operations-state");
  const cards = el("dl", { class: "cards" });
  const rateChart = new Chart("Updates per second", { startAtZero: true });
  const latencyHistogram = el("div");
  const [alertSummary, connectionList, errorList] = [new AlertSummary(), new ConnectionList(), new ErrorList()];
  const latencyBody = el("tbody", { id: "times" });
  const kindsBody = el("tbody");
  const unitsBody = el("tbody", { id: "units" });
  let scrapes = []; // { time, samples }
  let pollTimer = null;
  let activeLoopId = 0; // changes when the tab is shown or hidden, which ends the previous polling loop

  const drawMetrics = () => {
    const [oldest, previous, latest] = [scrapes[0], scrapes.at(-2) ?? scrapes.at(-1), scrapes.at(-1)];
    cards.replaceChildren(...METRIC_CARDS.map(card => createCard(card, previous, latest)).filter(Boolean));
    latencyBody.replaceChildren(...LATENCY_ROWS.map(([title, metric]) => {
      const buckets = histogramBuckets(latest.samples, metric, scrapes.length > 1 ? oldest.samples : []);
      return createRow(title, ...QUANTILES.map(fraction => formatSeconds(quantile(buckets, fraction))));
    }));
    const points = scrapes.slice(1).map((scrape, index) => [scrape.time, ratePerSecond(UPDATE_COUNT_METRIC, scrapes[index], scrape)]);
    rateChart.show(new Map(points.length ? [["updates/s", points]] : []));
    const allBuckets = histogramBuckets(latest.samples, UPDATE_LATENCY_METRIC);
    const recentBuckets = histogramBuckets(latest.samples, UPDATE_LATENCY_METRIC, oldest.samples);
    const summary = QUANTILES.map(fraction => `p${fraction * 100} ${formatSeconds(quantile(recentBuckets, fraction))}`).join(", ");
    latencyHistogram.replaceChildren(drawHistogram(allBuckets, "Update latency"), el("p", { id: "quantiles", class: "muted" },
      `All updates since the start. In the last ${Math.round((latest.time - oldest.time) / 1000)} s: ${summary}`));
  };
  const refresh = async () => {
    try {
      const metricsText = await getText(paths.metrics, "text/plain");
      scrapes = [...scrapes, { time: Date.now(), samples: parseSamples(metricsText) }].slice(-MAX_SCRAPES);
      await Promise.all([
        connectionList.refresh().then(() => alertSummary.refresh(connectionList.slowConnections)), errorList.refresh(),
      ]);
      const { units } = await getJson(paths.units);
      drawMetrics();
      kindsBody.replaceChildren(...subscriptionKinds(scrapes.at(-1).samples).map(cells => createRow(...cells)));
      unitsBody.replaceChildren(...units.map(unit => createRow(unit.cases, unit.followed, unit.query)));
      status.show("");
    } catch (error) {
      status.show(error.status === 401 || error.status === 403 ? `For administrators: ${error.message}` : error.message, true);
    }
  };
  const poll = async loopId => {
    if (!document.hidden) await refresh();
    if (loopId === activeLoopId) pollTimer = setTimeout(poll, POLL_INTERVAL_MS, loopId);
  };
  const element = el("div", {}, el("h2", {}, "Operations"), status.element, alertSummary.element,
    el("h3", {}, "Connections"), connectionList.element,
    el("h3", {}, "Recent errors"), errorList.emptyNote, errorList.element,
    ...createTableSection("Latency", ["", "median", "99th percentile"], latencyBody), cards,
    el("h3", {}, "Updates per second"), rateChart.element,
    el("h3", {}, "Update latency"), latencyHistogram,
    ...createTableSection("Subscriptions by kind", ["subscriptions", "evaluation", "form"], kindsBody),
    ...createTableSection("Active subscriptions", ["queries", "evaluation", "example query"], unitsBody));
  return {
    id: "operations", title: "Operations", icon: "Activity", element,
    onShow: () => { activeLoopId += 1; poll(activeLoopId); },
    onHide: () => { activeLoopId += 1; clearTimeout(pollTimer); },
  };
}

/** Create the card for a metric, or return null if the broker does not export it. */
function createCard([title, metric, isRate, unit, labels], previous, latest) {
  const value = isRate ? ratePerSecond(metric, previous, latest) : sumSamples(latest.samples, metric, labels);
  if (value === null) return null;
  const text = unit === "B" ? formatBytes(value) : `${formatCompact(value)}${unit && ` ${unit}`}`;
  return el("div", {}, el("dt", {}, title), el("dd", {}, text));
}

/** Return a counter's rate between two scrapes. A counter that was reset by a restart gives 0. */
function ratePerSecond(metric, earlier, later) {
  const [earlierCount, laterCount] = [sumSamples(earlier.samples, metric), sumSamples(later.samples, metric)];
  if (earlierCount === null || laterCount === null) return null;
  const seconds = (later.time - earlier.time) / 1000;
  return seconds > 0 ? Math.max(0, laterCount - earlierCount) / seconds : 0;
}

/** Return [count, evaluation strategy, query form] for each kind of subscription, the most frequent first. */
function subscriptionKinds(samples) {
  return samples.filter(({ name, value }) => name === SUBSCRIPTION_KINDS_METRIC && value > 0)
    .map(({ labels, value }) => [value, labels.followed, labels.form])
    .sort((a, b) => b[0] - a[0]);
}

const createRow = (...values) => el("tr", {}, ...values.map(value => el("td", {}, String(value))));

/** Return a heading and a scrollable table. */
function createTableSection(title, columnNames, body) {
  const head = el("thead", {}, el("tr", {}, ...columnNames.map(name => el("th", { scope: "col" }, name))));
  const table = el("table", { class: "plain", "aria-label": title }, head, body);
  return [el("h3", {}, title), el("div", { class: "wide", tabindex: 0, role: "region", "aria-label": title }, table)];
}
