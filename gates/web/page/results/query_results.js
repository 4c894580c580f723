// The results of one query, which is either run once or kept live. Tables, charts and tiles are views of this model.
//
// The current results stay until new ones arrive. So a subscription starts as `pendingSubscription`, and replaces
// `subscription` only when its initial results arrive. A query with a syntax error ends nothing.
//
// If the user may not subscribe, or the broker refuses because the query reads a history, a repeated query takes the
// subscription's place.

import { sendQuery } from "../api/broker.js";
import { client, describeInterruption } from "../api/client.js";
import { may, session } from "../api/session.js";
import { tokenize, upperText } from "../rdf/tokenizer.js";
import { parseTriples } from "../rdf/triples.js";
import { FrameBatcher } from "../ui/batching.js";
import { formatNumber } from "../ui/format.js";
import { sortByAllColumns } from "./column_sort.js";
import { repeatQuery } from "./repeated_query.js";
import { RowBag } from "./row_bag.js";

const MAX_ROWS = 500_000; // browsers limit the height of an element to little more than this many rows
const MAX_COLUMNS = 500; // a table draws all its columns, and a chart compares them with each other
const TOO_MANY_COLUMNS = `The page shows at most ${MAX_COLUMNS} columns. Select fewer variables.`;
const MAX_PRESORTED_ROWS = 5000;
const TICK_MS = 250;
const BEHIND_DELAY_MS = 2000; // a slow query is briefly behind after each update
const BEHIND_NOTE = "These results may be outdated: the broker has lost its leader, or is still working on an update.";
const XSD_BOOLEAN = "http://www.w3.org/2001/XMLSchema#boolean";

/**
 * Model of the results of a query. It dispatches these events:
 *
 * - "reset": the results of another run replace the rows. "rows" follows.
 * - "rows": the rows have changed, at most once per animation frame.
 * - "change": an update changed the rows. `detail` is { isCatchUp, receivedAt, added, removed, changed }, where
 *   `changed` has pairs of [old row, new row], and `isCatchUp` marks what was missed during an interruption.
 * - "highlights": the highlights of some rows have expired.
 * - "state": `state`, `problem` or `isBehind` has changed.
 * - "rejected": the broker rejected a query. `detail` is { sparql, message }.
 */
export class QueryResults extends EventTarget {
  constructor() {
    super();
    this.bag = new RowBag();
    this.sparql = null; // of the current results, or null before the first ones
    this.error = ""; // why the last run failed
    this.errorStatus = null; // the HTTP status of `error`, if it came with one
    this.warning = ""; // why the rows may be stale or incomplete
    this.brokerWarning = ""; // the broker's warnings about the present results, one on each line
    this.isBehind = false; // whether the live rows have been lacking updates for a while
    this.durationMs = null; // of a query that was run once
    this.batcher = new FrameBatcher(changes => this.applyChanges(changes));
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

  /** Whether the rows are kept live by repeating the query. */
  get isRepeated() {
    return Boolean(this.subscription?.isRepeated);
  }

  /** Whether the rows are those of a live query with ORDER BY. */
  get isOrdered() {
    return this.bag.orderedRows !== null;
  }

  get problem() {
    return this.error || this.warning || (this.isBehind ? BEHIND_NOTE : this.brokerWarning);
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
      this.reset(sparql);
      this.durationMs = durationMs;
      this.brokerWarning = response.warning;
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
    const subscription = (this.pendingSubscription = { sparql });
    const handleChange = change => {
      if (subscription === this.pendingSubscription) this.activate(subscription, change);
      else this.batcher.push({ change, receivedAt: Date.now(), isCatchUp: this.warning !== "" });
      this.setBrokerWarning(change.warning ?? "");
    };
    const onStatus = (status, error) => this.handleStatus(subscription, status, error);
    const failed = error => this.handleEnd(subscription, error.description, error.status);
    const repeat = () => {
      subscription.isRepeated = true;
      subscription.close = repeatQuery(signal => fetchRows(sparql, graphs, signal), handleChange, { onStatus, failed });
    };
    if (!may("subscribe")) {
      repeat();
      this.subscribeWhenAllowed(subscription, graphs);
      return;
    }
    subscription.close = client.subscribe(sparql, handleChange, {
      parameters: graphs,
      onStatus,
      failed: error => (error.code === "history_not_live" ? repeat() : failed(error)),
    });
  }

  /** Replace a repeated query with a subscription as soon as the user gets that right, unless it is closed first. */
  subscribeWhenAllowed(subscription, graphs) {
    const { sparql, close } = subscription;
    const checkRight = () => {
      const pendingRun = this.pendingQuery ?? this.pendingSubscription ?? subscription; // a later run must not be canceled
      if (may("subscribe") && pendingRun === subscription) this.run(sparql, { isLive: true, graphs });
    };
    session.addEventListener("change", checkRight);
    subscription.close = () => {
      session.removeEventListener("change", checkRight);
      close();
    };
  }

  handleStatus(subscription, status, error) {
    if (status !== "failed") this.setWarning(error ? describeInterruption(error) : "");
    if (subscription !== this.subscription) return;
    clearTimeout(this.behindTimer);
    if (status === "behind") this.behindTimer = setTimeout(() => this.setBehind(true), BEHIND_DELAY_MS);
    else this.setBehind(false);
  }

  handleEnd(subscription, reason, status) {
    if (subscription === this.pendingSubscription) this.cancelPending();
    else this.endSubscription();
    this.warning = "";
    this.reject(subscription.sparql, reason, status);
    this.emit("state");
  }

  /** Replace the current subscription with the pending one, whose initial results have arrived. */
  activate(subscription, { variables, rows, ordered }) {
    if (variables.length > MAX_COLUMNS) return this.handleEnd(subscription, TOO_MANY_COLUMNS);
    this.reset(subscription.sparql);
    this.subscription = subscription;
    this.pendingSubscription = null;
    // Without ORDER BY, the rows of a tile would be in another order each time that it opens.
    const needsStableOrder = !ordered && rows.length <= MAX_PRESORTED_ROWS;
    this.bag.fill(variables, needsStableOrder ? sortByAllColumns(variables, rows) : rows);
    if (ordered) this.bag.arrange(rows);
    this.tickTimer = setInterval(
      () => this.bag.expireHighlights(performance.now()) && this.emit("highlights"),
      TICK_MS,
    );
    this.emit("reset");
    this.applyChanges([]);
    this.emit("state");
  }

  reset(sparql) {
    this.batcher.clear();
    this.endSubscription();
    this.bag.clear();
    this.sparql = sparql;
    this.warning = this.brokerWarning = "";
    this.durationMs = null;
  }

  applyChanges(changes) {
    const now = performance.now();
    try {
      for (const { change, ...details } of changes) {
        if (change.added.length + change.removed.length === 0) continue; // only the order has changed
        this.emit("change", { ...details, ...this.bag.applyChange(change, now) });
      }
      if (this.isOrdered && changes.length > 0) this.bag.arrange(changes.at(-1).change.rows);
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
    clearTimeout(this.behindTimer);
    this.isBehind = false;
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

  setBrokerWarning(warning) {
    if (warning === this.brokerWarning) return;
    this.brokerWarning = warning;
    this.emit("state");
  }

  setBehind(isBehind) {
    if (isBehind === this.isBehind) return;
    this.isBehind = isBehind;
    this.emit("state");
  }

  emit(type, detail = null) {
    this.dispatchEvent(new CustomEvent(type, { detail }));
  }
}

/** Run a query, and return { variables, rows, ordered }, as a subscription has them, and the broker's `warning`. */
async function fetchRows(sparql, graphs, signal) {
  const response = await sendQuery(sparql, graphs, signal);
  const ordered = tokenize(sparql).map(upperText).includes("ORDER");
  return { ...(await readRows(response)), ordered, warning: response.warning };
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
