// The substitute for a subscription, if the query reads a history or the user may not subscribe.

import { ownUpdates } from "../api/broker.js";
import { ConnectionError } from "../api/connection_error.js";
import { rowKey } from "../rdf/terms.js";

export const REPEAT_INTERVAL_S = 30;
const MIN_PAUSE_MS = 1000;
const PAUSE_FACTOR = 10; // times the duration of a request, which limits the load while the page sends many updates
const TIMEOUT_MS = 90_000; // a connection can die without closing
const TEMPORARY_STATUSES = new Set([401, 429, 502, 503]);

const sleep = ms => new Promise(resolve => setTimeout(resolve, ms));

/**
 * Fetch a query's rows now, and again one interval after each response, or sooner if the page itself changes the data.
 * Return a function that stops this.
 *
 * The callbacks are those of the client's `subscribe`. Unlike a Poller, this continues in a hidden browser tab, whose
 * user may be waiting for a notification.
 *
 * @param fetchRows Takes an AbortSignal, and resolves to { variables, rows, ordered }.
 */
export function repeatQuery(fetchRows, onChange, { onStatus, failed }) {
  const controller = new AbortController();
  let rows = [];
  let endPause;
  ownUpdates.addEventListener("update", () => endPause(), { signal: controller.signal });
  const refresh = async () => {
    if (controller.signal.aborted) return;
    const startedAt = performance.now();
    // The response may lack an update that arrives during the request, so that update ends the next pause too.
    const updated = new Promise(resolve => {
      endPause = resolve;
    });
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
    const shortestPause = sleep(Math.max(MIN_PAUSE_MS, PAUSE_FACTOR * (performance.now() - startedAt)));
    await Promise.race([sleep(REPEAT_INTERVAL_S * 1000), Promise.all([updated, shortestPause])]);
    refresh();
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
