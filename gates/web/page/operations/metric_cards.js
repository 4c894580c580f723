// The metrics that the Operations tab shows, in display order. A metric that the broker does not export is omitted.

// [title, metric name, whether to show its rate, unit, required labels]
export const METRIC_CARDS = [
  ["Updates", "triplewire_updates_total", true, "/s"],
  ["Queries", "triplewire_queries_total", true, "/s"],
  ["Notifications", "triplewire_notifications_total", true, "/s"],
  ["Subscriptions", "triplewire_subscriptions", false, ""],
  ["Waiting to resume", "triplewire_subscriptions_away", false, ""],
  ["Distinct queries", "triplewire_units", false, ""],
  ["Connections", "triplewire_subscribers", false, ""],
  ["Queued requests", "triplewire_requests_waiting", false, ""],
  ["Rejected requests", "triplewire_refused_total", false, ""],
  ["Failed requests", "triplewire_failed_total", false, ""],
  ["Slow clients closed", "triplewire_slow_subscribers_total", false, "", { outcome: "closed" }],
  ["Tokens rejected", "triplewire_errors_total", false, "", { status: "401" }],
  ["Tokens renewed", "triplewire_tokens_total", false, "", { event: "renewed" }],
  ["Quads", "triplewire_dataset_quads", false, ""],
  ["Compactions", "triplewire_dataset_renewals_total", false, ""],
  ["Journal", "triplewire_journal_bytes", false, "B"],
  ["Not yet synced", "triplewire_journal_unsynced_bytes", false, "B"],
  ["Snapshots", "triplewire_journal_snapshots_total", false, ""],
  ["Journal failures", "triplewire_journal_failures_total", false, ""],
  ["Followers", "triplewire_journal_followers", false, ""],
  ["Replication lag", "triplewire_following_lag_seconds", false, "s"],
  ["Streams", "triplewire_streams", false, ""],
  ["Consumers", "triplewire_stream_consumers", false, ""],
  ["Stream events", "triplewire_stream_items_total", true, "/s"],
  ["Memory", "process_resident_memory_bytes", false, "B"],
];
export const UPDATE_LATENCY_METRIC = "triplewire_update_seconds";
export const UPDATE_COUNT_METRIC = "triplewire_updates_total";
export const SUBSCRIPTION_KINDS_METRIC = "triplewire_subscriptions_by_kind";
// [title, histogram name] for each row of the latency table
export const LATENCY_ROWS = [
  ["Update, from admission to response", "triplewire_update_seconds"],
  ["of which waiting in the queue", "triplewire_core_wait_seconds"],
  ["of which in the core, including affected subscriptions", "triplewire_core_work_seconds"],
  ["Journal sync to disk", "triplewire_journal_sync_seconds"],
  ["Query, to the last byte", "triplewire_query_seconds"],
];
