// The broker's main metrics, by topic. A metric that the broker does not export is omitted.

import { el } from "../ui/dom.js";
import { formatBytes, formatCount, formatSeconds } from "./figures.js";
import { PolledTable } from "./polled_table.js";
import { histogramBuckets, quantile } from "./prometheus.js";

// Each metric is [title, name, optional format, optional labels].
const METRICS_BY_TOPIC = {
  Requests: [
    ["Updates", "triplewire_updates_total"],
    ["Queries", "triplewire_queries_total"],
    ["Queued", "triplewire_requests_waiting"],
    ["Rejected by a full queue", "triplewire_refused_total"],
    ["Failed", "triplewire_failed_total"],
    ["Tokens rejected", "triplewire_errors_total", formatCount, { status: "401" }],
    ["Tokens renewed", "triplewire_tokens_total", formatCount, { event: "renewed" }],
  ],
  Subscribers: [
    ["Connections", "triplewire_subscribers"],
    ["Subscriptions", "triplewire_subscriptions"],
    ["Waiting to resume", "triplewire_subscriptions_away"],
    ["Distinct queries", "triplewire_units"],
    ["Notifications", "triplewire_notifications_total"],
    ["Slow clients closed", "triplewire_slow_subscribers_total", formatCount, { outcome: "closed" }],
  ],
  Storage: [
    ["Quads", "triplewire_dataset_quads"],
    ["Compactions", "triplewire_dataset_renewals_total"],
    ["Journal size", "triplewire_journal_bytes", formatBytes],
    ["Not yet synced", "triplewire_journal_unsynced_bytes", formatBytes],
    ["Free disk space", "triplewire_journal_free_bytes", formatBytes],
    ["Snapshots", "triplewire_journal_snapshots_total"],
    ["Journal failures", "triplewire_journal_failures_total"],
    ["Followers", "triplewire_journal_followers"],
    ["Replication lag", "triplewire_following_lag_seconds", formatSeconds],
  ],
  Streams: [
    ["Streams", "triplewire_streams"],
    ["Consumers", "triplewire_stream_consumers"],
    ["Events", "triplewire_stream_items_total"],
  ],
};
const LATENCY_METRICS = [
  ["Update", "triplewire_update_seconds"],
  ["Waiting in the queue", "triplewire_core_wait_seconds"],
  ["Processing", "triplewire_core_work_seconds"],
  ["fsync", "triplewire_journal_sync_seconds"],
  ["Query", "triplewire_query_seconds"],
];

export function createMetricsPanel() {
  const topicTables = Object.entries(METRICS_BY_TOPIC).map(([topic, definitions]) =>
    createTopicTable(topic, definitions),
  );
  const latencyTable = createTextTable(["Latency", "Recent p50", "Recent p99", "Overall p50", "Overall p99"]);
  return {
    id: "metrics",
    title: "Metrics",
    element: el(
      "div",
      { class: "stack" },
      latencyTable.element,
      el("div", { class: "columns topics" }, ...topicTables.map(table => table.element)),
      el(
        "small",
        {},
        "Counts and overall latencies begin when the broker starts. Recent latencies cover the time since you opened this view, up to three minutes.",
      ),
    ),
    show({ metrics }) {
      for (const table of topicTables) table.show(metrics);
      latencyTable.show(
        LATENCY_METRICS.map(([title, name]) => {
          const buckets = histogramBuckets(metrics.latestSamples, name);
          const seconds = [
            metrics.quantile(name, 0.5),
            metrics.quantile(name, 0.99),
            quantile(buckets, 0.5),
            quantile(buckets, 0.99),
          ];
          return [title, ...seconds.map(formatSeconds)];
        }),
      );
    },
  };
}

function createTopicTable(topic, definitions) {
  const table = createTextTable([topic, "Value"]);
  const show = metrics => {
    const rows = definitions.flatMap(([title, name, format = formatCount, labels = {}]) => {
      const value = metrics.value(name, labels);
      return value === null ? [] : [[title, format(value)]];
    });
    table.element.hidden = rows.length === 0;
    table.show(rows);
  };
  return { element: table.element, show };
}

/** Create a table whose rows are arrays of a title and formatted numbers. */
function createTextTable(headings) {
  const columns = headings.map((heading, column) => [heading, row => row[column], column > 0 ? "number" : null]);
  return new PolledTable(headings[0], columns, { key: ([title]) => title });
}
