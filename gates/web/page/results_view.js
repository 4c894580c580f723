// The results of a query as a table, a chart and a map. The query is either run once or subscribed to.
//
// The current results stay on screen until new ones arrive. So a subscription starts as `pendingSubscription`, and
// replaces `subscription` only when its initial results arrive. A query with a syntax error ends nothing.

import { announce } from "./announce.js";
import { FrameBatcher, throttle } from "./batching.js";
import { explainQuery, sendQuery } from "./broker.js";
import { Chart } from "./chart.js";
import { button, el, pluralize, statusLine } from "./dom.js";
import { downloadFile, resultsToCsv } from "./download.js";
import { Grid } from "./grid.js";
import { PlaceMap } from "./map.js";
import { parseOrderBy } from "./order.js";
import { abbreviateIri, prefixesByNamespace } from "./prefixes.js";
import { RowBag } from "./row_bag.js";
import { RowSearch } from "./row_search.js";
import { SeriesBuilder } from "./series.js";
import { session } from "./session.js";
import { Subscription } from "./subscription.js";
import { renderTerm } from "./term_view.js";
import { formatTerm } from "./terms.js";
import { Timeline } from "./timeline.js";
import { declaredPrefixes } from "./tokenizer.js";

const MAX_ROWS = 500_000; // browsers limit the height of an element to little more than this many rows
const TICK_MS = 250;
const XSD_BOOLEAN = "http://www.w3.org/2001/XMLSchema#boolean";

/** View of the results of one query. */
export class ResultsView {
  /**
   * @param label Accessible name of the table, the chart and the map.
   * @param callbacks `onStateChange()` is called when a query or subscription starts or ends,
   *   `onRejected(sparql, message)` when the broker rejects a query, and `onRowsChange()` when the rows change.
   */
  constructor(label, { onStateChange = () => {}, onRejected = (_sparql, _message) => {}, onRowsChange = () => {} } = {}) {
    this.onStateChange = onStateChange;
    this.onRowsChange = onRowsChange;
    this.onRejected = onRejected;
    this.status = statusLine();
    this.status.element.classList.add("query-status");
    this.bag = new RowBag();
    this.grid = new Grid(label, {
      renderCells: entry => this.bag.variables.map(name => renderTerm(entry.row[name], this.prefixes)),
      rowClass: entry => entry.state,
      onSort: name => this.cycleSortOrder(name),
    });
    this.chart = new Chart(label);
    this.map = new PlaceMap(label);
    this.search = new RowSearch(() => this.refreshTable());
    this.timeline = new Timeline();
    this.explanation = el("p", { class: "muted explanation" });
    this.rowCount = el("output", { class: "size" });
    this.pauseButton = button("Pause", () => this.togglePause(), { "aria-pressed": "false" });
    this.stopButton = button("Stop", () => this.stop(), { hidden: true });
    this.tableDownloads = [
      button("CSV", () => downloadFile("results.csv", "text/csv", resultsToCsv(this.bag.variables, this.bag.currentRows()))),
      button("JSON", () => downloadFile("results.json", "application/sparql-results+json", this.serializeJson())),
    ];
    this.turtleDownload = button("Turtle", () => downloadFile("results.ttl", "text/turtle", this.triples.textContent),
      { hidden: true });
    this.triples = el("pre", { hidden: true, tabindex: 0, "aria-label": "Triples" });
    this.notificationsSection = el("div", { hidden: true }, el("h3", {}, "Notifications"), this.timeline.element);
    this.element = el("div", { class: "results", hidden: true }, this.explanation,
      el("div", { class: "tools" }, this.pauseButton, ...this.tableDownloads, this.turtleDownload, this.rowCount),
      this.chart.element, this.map.element, this.search.element, this.grid.element, this.triples,
      this.notificationsSection);
    this.batcher = new FrameBatcher(notifications => this.applyNotifications(notifications));
    this.scheduleDraw = throttle(() => this.drawChartAndMap(), 300);
    session.addEventListener("logout", () => this.stop());
  }

  get isQuerying() {
    return this.pendingQuery !== undefined;
  }

  get isSubscribed() {
    return this.subscription !== undefined || this.pendingSubscription !== undefined;
  }

  /** Run a query once and show its results. */
  async runQuery(sparql, graphs = {}) {
    this.cancelPending();
    const controller = this.pendingQuery = new AbortController();
    this.reportState("running \u2026");
    const startedAt = performance.now();
    try {
      const response = await sendQuery(sparql, graphs, controller.signal);
      if (this.pendingQuery !== controller) return;
      this.endSubscription();
      this.status.show(`${this.showResponse(response, sparql)}, ${(performance.now() - startedAt).toFixed(0)} ms`);
    } catch (error) {
      if (this.pendingQuery === controller) {
        this.onRejected(sparql, error.message);
        this.showError(error.message);
      }
    }
    if (this.pendingQuery === controller) this.pendingQuery = undefined;
    this.reportState();
  }

  /** Show the response to a query, and return a description of its size. */
  showResponse({ results, text }, sparql) {
    this.reset(sparql, { isLive: false, isGraph: results === undefined });
    if (results === undefined) {
      this.triples.textContent = text;
      return "triples";
    }
    this.responseText = text;
    const rows = results.results?.bindings
      ?? [{ boolean: { type: "literal", value: String(results.boolean), datatype: XSD_BOOLEAN } }];
    this.bag.fill(results.head.vars ?? ["boolean"], rows.length > MAX_ROWS ? rows.slice(0, MAX_ROWS) : rows);
    this.grid.setColumns(this.bag.variables);
    this.series.addRows(this.bag.variables, rows);
    this.drawChartAndMap();
    this.refreshTable();
    return pluralize(rows.length, "row") + (rows.length > MAX_ROWS ? `, the first ${MAX_ROWS} are shown` : "");
  }

  /** Subscribe to a query. The current subscription continues until the new one has its initial results. */
  subscribe(sparql, graphs = {}) {
    this.cancelPending();
    const subscription = this.pendingSubscription = new Subscription(sparql, {
      onNotification: notification => {
        if (this.pendingSubscription === subscription) this.activateSubscription(subscription, sparql);
        this.batcher.push([notification, Date.now()]);
      },
      onStatus: (text, isError) => this.status.element.textContent !== text && this.status.show(text, isError),
      onEnd: reason => {
        if (this.pendingSubscription === subscription) {
          this.pendingSubscription = undefined;
          this.onRejected(sparql, reason);
        } else {
          this.endSubscription();
        }
        this.showError(reason);
        this.reportState();
      },
    }, graphs);
    this.reportState("subscribing \u2026");
  }

  /** Replace the current subscription with the pending one, whose initial results have arrived. */
  activateSubscription(subscription, sparql) {
    this.endSubscription();
    this.subscription = subscription;
    this.pendingSubscription = undefined;
    this.reset(sparql, { isLive: true, isGraph: false });
    this.queryOrder = parseOrderBy(sparql);
    this.tickTimer = setInterval(() => this.tick(), TICK_MS);
    describeEvaluation(sparql).then(text => {
      if (this.subscription === subscription) this.explanation.textContent = text + this.orderNote();
    });
    this.reportState();
  }

  /** Return a note for the user if the page cannot reproduce the query's ORDER BY. */
  orderNote() {
    return this.queryOrder === null ? " New rows appear at the top: the page can only sort by selected variables." : "";
  }

  /** Stop the running query and the subscription. */
  stop() {
    if (!this.isQuerying && !this.isSubscribed) return;
    this.cancelPending();
    this.endSubscription();
    this.status.show("stopped");
    this.reportState();
  }

  /** Cancel the query or subscription whose results have not arrived yet. */
  cancelPending() {
    this.pendingQuery?.abort();
    this.pendingSubscription?.close();
    this.pendingQuery = this.pendingSubscription = undefined;
  }

  /** Close the current subscription, and leave its rows on screen. */
  endSubscription() {
    const { subscription } = this;
    if (subscription === undefined) return;
    this.subscription = undefined;
    subscription.close();
    clearInterval(this.tickTimer);
    this.batcher.flush();
    this.bag.expireHighlights(Infinity);
    this.refreshTable();
  }

  showError(message) {
    this.status.show(message + (this.element.hidden ? "" : "\nThe previous results are still shown below."), true);
  }

  /** Update the status line and the Stop button, and call `onStateChange`. */
  reportState(statusText) {
    if (statusText) this.status.show(statusText);
    this.stopButton.hidden = !this.isQuerying && !this.isSubscribed;
    this.onStateChange();
  }

  /** Clear the view for new results. */
  reset(sparql, { isLive, isGraph }) {
    this.prefixes = prefixesByNamespace(declaredPrefixes(sparql));
    this.bag.clear();
    if (sparql !== this.sparql) this.search.reset(this.prefixes);
    this.sparql = sparql;
    this.series = new SeriesBuilder(isLive,
      term => (term?.type === "uri" && abbreviateIri(term.value, this.prefixes)) || formatTerm(term));
    this.chart.show(new Map());
    this.map.show([], []);
    this.timeline.clear();
    this.pausedEntries = null;
    this.pauseButton.setAttribute("aria-pressed", "false");
    this.explanation.textContent = this.rowCount.textContent = this.triples.textContent = "";
    this.responseText = null;
    this.queryOrder = [];
    this.element.hidden = false;
    this.notificationsSection.hidden = true; // until the first change arrives
    this.pauseButton.hidden = this.rowCount.hidden = !isLive;
    this.triples.hidden = this.turtleDownload.hidden = !isGraph;
    this.grid.element.hidden = isGraph;
    for (const download of this.tableDownloads) download.hidden = isGraph;
    this.grid.element.scrollTop = 0;
  }

  /** Apply the notifications that arrived since the last animation frame. */
  applyNotifications(notifications) {
    const now = performance.now();
    let [addedCount, removedCount] = [0, 0];
    try {
      for (const [notification, receivedAt] of notifications) {
        const delta = this.applyNotification(notification, receivedAt, now);
        addedCount += delta.added.length;
        removedCount += delta.removed.length;
      }
    } catch (error) {
      this.endSubscription();
      this.status.show(error.message, true);
      this.reportState();
      return;
    }
    this.refreshTable();
    if (notifications.length) announce(`${pluralize(addedCount, "row")} added, ${removedCount} removed`);
  }

  /** Apply one notification to the rows, the timeline and the chart. Return its added and removed rows. */
  applyNotification(notification, receivedAt, now) {
    const isInitial = this.bag.nextSerial === 0 && notification.sequence === 0;
    const columnCount = this.bag.variables.length;
    const delta = this.bag.applyNotification(notification, now);
    if (this.bag.variables.length !== columnCount) this.updateColumns();
    if (!isInitial && delta.added.length + delta.removed.length) {
      this.notificationsSection.hidden = false;
      this.timeline.add(notification.sequence, receivedAt, [delta.added.length, delta.removed.length]);
    }
    if (delta.added.length) {
      this.series.addRows(this.bag.variables, delta.added, receivedAt);
      if (!this.pausedEntries) this.scheduleDraw();
    }
    return delta;
  }

  /** Show the variables as columns, and sort by the query's ORDER BY if all its variables are selected. */
  updateColumns() {
    if (this.queryOrder?.every(([name]) => this.bag.variables.includes(name))) this.bag.sortBy(this.queryOrder);
    else this.queryOrder = null;
    this.grid.setColumns(this.bag.variables, this.bag.order);
  }

  /** Sort by a column: first ascending, then descending, then in the original order. */
  cycleSortOrder(name) {
    const { order } = this.bag;
    const isDescending = order.length === 1 && order[0][0] === name ? order[0][1] : null;
    const originalOrder = this.queryOrder?.[0]?.[0] === name ? [[name, false]] : this.queryOrder ?? [];
    this.bag.sortBy(isDescending === null ? [[name, false]] : isDescending ? originalOrder : [[name, true]]);
    if (this.pausedEntries) this.pausedEntries = [...this.bag.entries];
    this.grid.setColumns(this.bag.variables, this.bag.order);
    this.refreshTable();
    this.grid.headerRow.children[this.bag.variables.indexOf(name)].firstChild.focus();
  }

  drawChartAndMap() {
    const { droppedPoints, isScatter } = this.series;
    const note = droppedPoints ? `The oldest ${droppedPoints} points are no longer shown. ` : "";
    this.chart.show(this.series.sortedSeries(), { isScatter, note });
    this.map.show(this.bag.variables, this.bag.entries.slice(-100).map(({ row }) => row), () => this.bag.currentRows());
  }

  refreshTable() {
    this.rowCount.textContent = pluralize(this.bag.size, "row");
    const entries = this.search.filter(this.pausedEntries ?? this.bag.entries, this.bag.variables);
    this.grid.setRows(entries.length, index => entries[entries.length - 1 - index]);
    this.onRowsChange();
  }

  /** Remove expired highlights and advance the timeline. */
  tick() {
    if (this.bag.expireHighlights(performance.now()) && !this.pausedEntries) this.refreshTable();
    this.timeline.advance();
  }

  /** Freeze or unfreeze the display. Notifications are still applied while it is frozen. */
  togglePause() {
    this.pausedEntries = this.pausedEntries ? null : [...this.bag.entries];
    this.pauseButton.setAttribute("aria-pressed", String(this.pausedEntries !== null));
    if (this.pausedEntries) return;
    this.scheduleDraw();
    this.refreshTable();
  }

  /** Return the results in the SPARQL JSON format. */
  serializeJson() {
    return this.responseText
      ?? JSON.stringify({ head: { vars: this.bag.variables }, results: { bindings: this.bag.currentRows() } });
  }
}

/** Fetch the broker's description of how it evaluates a subscription to a query. */
async function describeEvaluation(sparql) {
  try {
    return `Evaluation: ${(await explainQuery(sparql)).followed}.`;
  } catch {
    return ""; // the subscription reports the error itself
  }
}
