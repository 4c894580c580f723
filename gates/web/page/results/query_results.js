// The results of one query, which is either run once or kept live. Tables, charts and tiles are views of this model.
//
// The current results stay until new ones arrive. So a subscription starts as `pendingSubscription`, and replaces
// `subscription` only when its initial results arrive. A query with a syntax error ends nothing.

import { sendQuery } from "../api/broker.js";
import { session } from "../api/session.js";
import { Subscription } from "../api/subscription.js";
import { parseTriples } from "../rdf/triples.js";
import { FrameBatcher } from "../ui/batching.js";
import { formatNumber } from "../ui/format.js";
import { parseOrderBy, sortByAllColumns } from "./order.js";
import { RowBag } from "./row_bag.js";

const MAX_ROWS = 500_000; // browsers limit the height of an element to little more than this many rows
const MAX_COLUMNS = 500; // a table draws all its columns, and a chart compares them with each other
const TOO_MANY_COLUMNS = `The page shows at most ${MAX_COLUMNS} columns. Select fewer variables.`;
const MAX_PRESORTED_ROWS = 5000;
const TICK_MS = 250;
const XSD_BOOLEAN = "http://www.w3.org/2001/XMLSchema#boolean";

/**
 * Model of the results of a query. It dispatches these events:
 *
 * - "reset": the results of another run replace the rows. "rows" follows.
 * - "rows": the rows have changed, at most once per animation frame.
 * - "change": a notification changed the rows. `detail` is { sequence, receivedAt, added, removed, changed }, where
 *   `changed` has pairs of [old row, new row].
 * - "highlights": the highlights of some rows have expired.
 * - "state": `state` or `problem` has changed.
 * - "rejected": the broker rejected a query. `detail` is { sparql, message }.
 */
export class QueryResults extends EventTarget {
  constructor() {
    super();
    this.bag = new RowBag();
    this.sparql = null; // of the current results, or null before the first ones
    this.graphs = {};
    this.error = ""; // why the last run failed
    this.errorStatus = null; // the HTTP status of `error`, if it came with one
    this.warning = ""; // why the rows may be stale or incomplete
    this.durationMs = null; // of a query that was run once
    this.batcher = new FrameBatcher(notifications => this.applyNotifications(notifications));
    this.stopOnLogout = () => this.stop();
  }

  get variables() {
    return this.bag.variables;
  }

  get hasResults() {
    return this.sparql !== null;
  }

  get isLive() {
    return Boolean(this.subscription || this.pendingSubscription);
  }

  get problem() {
    return this.error || this.warning;
  }

  /** One of "idle", "running", "done", "live", "interrupted", "stopped" and "failed". */
  get state() {
    if (this.isLive && this.warning) return "interrupted";
    if (this.pendingQuery || this.pendingSubscription) return "running";
    if (this.subscription) return "live";
    if (this.error) return "failed";
    if (this.isStopped) return "stopped";
    return this.hasResults ? "done" : "idle";
  }

  /** Return the current rows in display order. */
  rows() {
    return this.bag.currentRows();
  }

  /** Run a query once, or with `isLive` subscribe to it. `graphs` has the protocol's dataset parameters. */
  run(sparql, { isLive = false, graphs = {} } = {}) {
    this.cancelPending();
    Object.assign(this, { error: "", errorStatus: null });
    if (!this.subscription) this.warning = "";
    this.isStopped = false;
    session.addEventListener("logout", this.stopOnLogout);
    if (isLive) this.subscribe(sparql, graphs);
    else this.runOnce(sparql, graphs);
    this.emit("state");
  }

  /** Stop the running query and the subscription, and keep the rows. */
  stop() {
    session.removeEventListener("logout", this.stopOnLogout);
    if (!this.pendingQuery && !this.isLive) return;
    this.cancelPending();
    this.endSubscription();
    this.warning = "";
    this.isStopped = true;
    this.emit("state");
  }

  async runOnce(sparql, graphs) {
    const controller = (this.pendingQuery = new AbortController());
    const startedAt = performance.now();
    try {
      const response = await sendQuery(sparql, graphs, controller.signal);
      const durationMs = performance.now() - startedAt;
      const { variables, rows } = await readRows(response);
      if (controller.signal.aborted) return;
      if (variables.length > MAX_COLUMNS) throw new Error(TOO_MANY_COLUMNS);
      this.pendingQuery = null;
      this.reset(sparql, graphs);
      this.durationMs = durationMs;
      if (rows.length > MAX_ROWS)
        this.warning = `Only the first ${formatNumber(MAX_ROWS)} of ${formatNumber(rows.length)} rows are shown.`;
      this.bag.fill(variables, rows.slice(0, MAX_ROWS));
      this.emit("reset");
      this.emit("rows");
    } catch (error) {
      if (controller.signal.aborted) return;
      this.pendingQuery = null;
      this.reject(sparql, error.message, error.status);
    }
    this.emit("state");
  }

  subscribe(sparql, graphs) {
    const subscription = (this.pendingSubscription = new Subscription(
      sparql,
      {
        onNotification: notification => {
          if (subscription === this.pendingSubscription) this.activate(subscription, notification);
          else this.batcher.push([notification, Date.now()]);
        },
        onLive: () => this.setWarning(""),
        onInterrupted: reason => this.setWarning(reason),
        onEnd: (reason, status) => {
          if (subscription === this.pendingSubscription) this.pendingSubscription = null;
          else this.endSubscription();
          this.warning = "";
          this.reject(sparql, reason, status);
          this.emit("state");
        },
      },
      graphs,
    ));
  }

  /** Replace the current subscription with the pending one, whose initial results have arrived. */
  activate(subscription, { addedResults }) {
    if (addedResults.head.vars.length > MAX_COLUMNS) {
      subscription.close();
      subscription.callbacks.onEnd(TOO_MANY_COLUMNS);
      return;
    }
    this.reset(subscription.sparql, subscription.graphs);
    this.subscription = subscription;
    this.pendingSubscription = null;
    const {
      head: { vars: variables },
      results: { bindings: rows },
    } = addedResults;
    const order = parseOrderBy(subscription.sparql);
    // Without ORDER BY, the rows of a tile would be in another order each time that it opens.
    const needsStableOrder = order?.length === 0 && rows.length <= MAX_PRESORTED_ROWS;
    this.bag.fill(variables, needsStableOrder ? sortByAllColumns(variables, rows) : rows);
    this.queryOrder = order?.every(([name]) => this.variables.includes(name)) ? order : null;
    if (this.queryOrder?.length) this.bag.sortBy(this.queryOrder);
    this.tickTimer = setInterval(
      () => this.bag.expireHighlights(performance.now()) && this.emit("highlights"),
      TICK_MS,
    );
    this.emit("reset");
    this.applyNotifications([]);
    this.emit("state");
  }

  reset(sparql, graphs) {
    this.batcher.clear();
    this.endSubscription();
    this.bag.clear();
    this.sparql = sparql;
    this.graphs = graphs;
    this.warning = "";
    this.durationMs = null;
    this.queryOrder = []; // the ORDER BY of a live query, or null if the page cannot reproduce it
  }

  applyNotifications(notifications) {
    const now = performance.now();
    try {
      for (const [notification, receivedAt] of notifications) {
        const change = this.bag.applyNotification(notification, now);
        if (change.added.length + change.removed.length + change.changed.length === 0) continue;
        this.emit("change", { sequence: notification.sequence, receivedAt, ...change });
      }
      this.bag.checkLiveSize();
    } catch (error) {
      this.endSubscription();
      this.error = error.message;
      this.emit("state");
    }
    this.emit("rows");
  }

  cancelPending() {
    this.pendingQuery?.abort();
    this.pendingSubscription?.close();
    this.pendingQuery = this.pendingSubscription = null;
  }

  endSubscription() {
    if (!this.subscription) return;
    this.subscription.close();
    this.subscription = null;
    clearInterval(this.tickTimer);
    this.batcher.flush();
    if (this.bag.expireHighlights(Infinity)) this.emit("highlights");
  }

  reject(sparql, message, status = null) {
    Object.assign(this, { error: message, errorStatus: status });
    this.emit("rejected", { sparql, message });
  }

  setWarning(warning) {
    if (warning === this.warning) return;
    this.warning = warning;
    this.emit("state");
  }

  emit(type, detail = null) {
    this.dispatchEvent(new CustomEvent(type, { detail }));
  }
}

/** Convert the response to any form of query into the variables and rows that a subscription to it would have. */
async function readRows({ results, text }) {
  if (results === undefined) return { variables: ["subject", "predicate", "object"], rows: await parseTriples(text) };
  if (results.results) return { variables: results.head.vars, rows: results.results.bindings };
  return {
    variables: ["boolean"],
    rows: [{ boolean: { type: "literal", value: String(results.boolean), datatype: XSD_BOOLEAN } }],
  };
}
