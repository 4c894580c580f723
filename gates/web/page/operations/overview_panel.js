// The overview of Operations: alerts, key figures, connectors, triggers, charts, validation and the last reload.

import { el } from "../ui/dom.js";
import { createAlertSummary } from "./alert_summary.js";
import { createChartCard } from "./chart_card.js";
import { formatBytes, formatCount, formatRate, formatSeconds } from "./figures.js";
import { createIntegrationTable } from "./integration_table.js";
import { setContent } from "./polled_table.js";
import { createReloadSummary } from "./reload_summary.js";
import { createValidationSummary } from "./validation_summary.js";

const LATENCY_METRIC = "triplewire_update_seconds";
const THROUGHPUT_METRICS = {
  Updates: "triplewire_updates_total",
  Queries: "triplewire_queries_total",
  Notifications: "triplewire_notifications_total",
};
const KEY_FIGURES = [
  ["Update rate", metrics => formatRate(metrics.rate(THROUGHPUT_METRICS.Updates))],
  ["Notification rate", metrics => formatRate(metrics.rate(THROUGHPUT_METRICS.Notifications))],
  ["Update latency, p99", metrics => formatSeconds(metrics.quantile(LATENCY_METRIC, 0.99))],
  ["Subscriptions", metrics => formatCount(metrics.value("triplewire_subscriptions"))],
  ["Triples", metrics => formatCount(metrics.value("triplewire_dataset_quads"))],
  ["Memory", metrics => formatBytes(metrics.value("process_resident_memory_bytes"))],
];

export function createOverviewPanel() {
  const [alertSummary, integrationTable] = [createAlertSummary(), createIntegrationTable()];
  const [validationSummary, reloadSummary] = [createValidationSummary(), createReloadSummary()];
  const figures = KEY_FIGURES.map(([title]) => el("div", {}, el("dt", {}, title), el("dd")));
  const throughputChart = createChartCard("Throughput", "per second", "Measuring…");
  const latencyChart = createChartCard("Update latency", "ms", "No updates since you opened this view.");
  return {
    id: "overview",
    title: "Overview",
    element: el(
      "div",
      { class: "stack" },
      alertSummary.element,
      el("dl", { class: "cards" }, ...figures),
      integrationTable.element,
      el("div", { class: "columns" }, throughputChart.element, latencyChart.element),
      validationSummary.element,
      reloadSummary.element,
    ),
    show(report) {
      const { metrics } = report;
      alertSummary.show(report);
      integrationTable.show(report.health);
      validationSummary.show(report.health);
      reloadSummary.show(report.health);
      KEY_FIGURES.forEach(([, format], index) => setContent(figures[index].lastChild, format(metrics)));
      throughputChart.show(
        Object.entries(THROUGHPUT_METRICS).map(([name, id]) => ({ id, name, points: metrics.ratePoints(id) })),
      );
      latencyChart.show(
        Object.entries({ p50: 0.5, p99: 0.99 }).map(([name, fraction]) => ({
          id: name,
          name,
          points: metrics.quantilePoints(LATENCY_METRIC, fraction).map(([time, seconds]) => [time, seconds * 1000]),
        })),
      );
    },
  };
}
