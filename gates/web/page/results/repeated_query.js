// The substitute for a subscription to a query that reads a history, which the broker cannot keep up to date.

import { ConnectionError } from "../api/connection_error.js";
import { rowKey } from "../rdf/terms.js";

export const REPEAT_INTERVAL_S = 30;
const TIMEOUT_MS = 90_000; // a connection can die without closing
const TEMPORARY_STATUSES = new Set([401, 429, 502, 503]);

/**
 * Fetch a query's rows now, and again one interval after each response. Return a function that stops this.
 *
 * The callbacks are those of the client's `subscribe`. Unlike a Poller, this continues in a hidden browser tab, whose
 * user may be waiting for a notification.
 *
 * @param fetchRows Takes an AbortSignal, and resolves to { variables, rows, ordered }.
 */
export function repeatQuery(fetchRows, onChange, { onStatus, failed }) {
  const controller = new AbortController();
  let rows = [];
  const refresh = async () => {
    if (controller.signal.aborted) return;
    try {
      const results = await fetchRows(AbortSignal.any([controller.signal, AbortSignal.timeout(TIMEOUT_MS)]));
      if (controller.signal.aborted) return;
      const change = compareRows(results.variables, rows, results.rows);
      rows = change.rows;
      onChange({ ...results, ...change });
      onStatus("live");
    } catch (error) {
      if (controller.signal.aborted) return;
      const problem = { status: error.status ?? 0, description: error.message };
      if (!(error instanceof ConnectionError || TEMPORARY_STATUSES.has(error.status))) return failed(problem);
      onStatus("reconnecting", problem);
    }
    setTimeout(refresh, REPEAT_INTERVAL_S * 1000);
  };
  refresh();
  return () => controller.abort();
}

/** Return { rows, added, removed }. An unchanged row keeps its old object, because a RowBag compares by identity. */
function compareRows(variables, oldRows, newRows) {
  const unmatchedRowsByKey = Map.groupBy(oldRows, row => rowKey(row, variables));
  const added = [];
  const rows = newRows.map(row => {
    const oldRow = unmatchedRowsByKey.get(rowKey(row, variables))?.pop();
    if (!oldRow) added.push(row);
    return oldRow ?? row;
  });
  return { rows, added, removed: [...unmatchedRowsByKey.values()].flat() };
}
