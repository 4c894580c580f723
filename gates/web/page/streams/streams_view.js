// The Streams tab: the list of streams, which is polled while it is visible, and the live events of one stream.

import { announce } from "../ui/announce.js";
import { FrameBatcher, throttle } from "../ui/batching.js";
import { getJson } from "../api/broker.js";
import { Chart } from "../charts/chart.js";
import { button, el, setText, statusLine } from "../ui/dom.js";
import { EventStream } from "./event_stream.js";
import { Grid } from "../ui/grid.js";
import { session } from "../api/session.js";
import { paths } from "../api/settings.js";

const MAX_EVENTS = 1000;
const RATE_WINDOW_SECONDS = 60;
const POLL_INTERVAL_MS = 5000;

export function createStreamsView() {
  const status = statusLine("stream-state");
  const streamTable = new StreamTable(stream => subscribe(stream));
  const eventLog = new EventLog();
  let eventStream = null;
  const stop = (statusText = "stopped", isError = false) => {
    eventStream?.close();
    eventStream = null;
    stopButton.hidden = true;
    status.show(statusText, isError);
  };
  const stopButton = button("Stop", () => stop(), { hidden: true });
  session.addEventListener("logout", () => eventStream && stop());
  const subscribe = ({ url, title }) => {
    stop();
    eventLog.reset(title);
    stopButton.hidden = false;
    status.show(`connecting to ${title} \u2026`);
    eventStream = new EventStream(url, {
      onEvent: data => eventLog.batcher.push(data),
      onConnect: () => status.show(`subscribed to ${title}`),
      onDisconnect: () => status.show("connection lost, retrying", true),
      onEnd: reason => stop(reason, true),
    });
  };
  let pollTimer = null;
  let activeLoopId = 0; // changes when the tab is shown or hidden, which ends the previous polling loop
  const scheduleRefresh = () => {
    pollTimer = setTimeout(() => (document.hidden ? scheduleRefresh() : refresh()), POLL_INTERVAL_MS);
  };
  // Polling stops after an error, until the user refreshes.
  const refresh = async () => {
    clearTimeout(pollTimer);
    const loopId = activeLoopId;
    try {
      const streams = (await getJson(paths.streams, "application/ld+json"))["dcat:dataset"].map(parseStream);
      streamTable.show(streams);
      if (streams.length === 0) status.show("there are no streams that you may read");
      if (loopId === activeLoopId) scheduleRefresh();
    } catch (error) {
      status.show(error.message, true);
    }
  };
  const element = el("div", {}, el("h2", {}, "Streams"), streamTable.element,
    el("div", { class: "tools" }, button("Refresh", refresh), stopButton, status.element), eventLog.element);
  return {
    id: "streams", title: "Streams", icon: "Radio", element,
    onShow: () => { activeLoopId += 1; refresh(); eventLog.grid.refresh(); },
    onHide: () => { activeLoopId += 1; clearTimeout(pollTimer); },
  };
}

/** Table of streams. Each stream keeps its row element across refreshes, so that its button keeps the focus. */
class StreamTable {
  constructor(onSubscribe) {
    this.onSubscribe = onSubscribe;
    this.rowsByUrl = new Map();
    this.body = el("tbody");
    const columnNames = ["stream", "type", "events per second", "in history", "newest", "sources", "live"];
    this.element = el("div", { class: "wide" }, el("table", { "aria-label": "Streams", class: "plain level" },
      el("thead", {}, el("tr", {}, ...columnNames.map(name => el("th", { scope: "col" }, name)))), this.body));
  }

  show(streams) {
    const urls = new Set(streams.map(stream => stream.url));
    for (const [url, row] of this.rowsByUrl) {
      if (!urls.has(url)) {
        row.remove();
        this.rowsByUrl.delete(url);
      }
    }
    for (const stream of streams) {
      if (!this.rowsByUrl.has(stream.url)) this.addRow(stream);
      const cells = this.rowsByUrl.get(stream.url).children;
      [stream.title, stream.type, stream.rate, stream.historySize, stream.newestTime, stream.sourceCount]
        .forEach((value, column) => setText(cells[column], String(value)));
    }
  }

  addRow(stream) {
    const subscribeButton = button("Subscribe", () => this.onSubscribe(stream), { "aria-label": `Subscribe to ${stream.title}` });
    const overlayLink = stream.overlayUrl && el("a",
      { href: stream.overlayUrl, target: "_blank", rel: "noopener noreferrer", "aria-label": `Overlay of ${stream.title}` }, "overlay");
    const row = el("tr", {},
      ...Array.from({ length: 6 }, () => el("td")), el("td", {}, subscribeButton, overlayLink && " ", overlayLink));
    this.rowsByUrl.set(stream.url, row);
    this.body.append(row);
  }
}

/** Table of a stream's latest events, with a chart of their rate. */
class EventLog {
  constructor() {
    this.rateText = el("output", { id: "stream-rate" });
    this.chart = new Chart("Events per second", { startAtZero: true });
    this.grid = new Grid("Events", { renderCells: row => row.cells, rowClass: row => row.state });
    this.grid.setColumns(["time", "source", "syntax", "body"]);
    this.batcher = new FrameBatcher(events => this.addEvents(events));
    this.scheduleRateUpdate = throttle(() => this.updateRate(), 1000);
    this.element = el("div", { hidden: true }, this.rateText, this.chart.element, this.grid.element);
  }

  /** Clear the log for another stream. */
  reset(title) {
    this.batcher.clear();
    this.title = title;
    this.rows = [];
    this.countsBySecond = new Map();
    this.startSecond = Math.floor(Date.now() / 1000);
    this.element.hidden = false;
    this.grid.setRows(0, () => null);
    this.updateRate();
  }

  addEvents(events) {
    const second = Math.floor(Date.now() / 1000);
    this.countsBySecond.set(second, (this.countsBySecond.get(second) ?? 0) + events.length);
    for (const key of this.countsBySecond.keys()) if (key < second - RATE_WINDOW_SECONDS) this.countsBySecond.delete(key);
    for (const row of this.rows.slice(-50)) row.state = "";
    this.rows.push(...events.slice(-MAX_EVENTS).map(eventToRow));
    if (this.rows.length > MAX_EVENTS) this.rows.splice(0, this.rows.length - MAX_EVENTS);
    this.grid.setRows(this.rows.length, index => this.rows[this.rows.length - 1 - index]);
    announce(`${events.length} events from ${this.title}`);
    this.scheduleRateUpdate();
  }

  updateRate() {
    const currentSecond = Math.floor(Date.now() / 1000);
    const firstSecond = Math.max(this.startSecond, currentSecond - RATE_WINDOW_SECONDS);
    const points = Array.from({ length: currentSecond - firstSecond },
      (_, index) => [(firstSecond + index) * 1000, this.countsBySecond.get(firstSecond + index) ?? 0]);
    const recentRate = points.slice(-10).reduce((sum, [, count]) => sum + count, 0) / 10;
    this.rateText.textContent = `${this.title}: ${recentRate} events per second over the last ten seconds`;
    this.chart.show(new Map(points.length ? [["events per second", points]] : []));
    if (this.countsBySecond.size) this.scheduleRateUpdate();
  }
}

function eventToRow(data) {
  try {
    const event = JSON.parse(data);
    const body = typeof event.Body === "string" ? event.Body : JSON.stringify(event.Body ?? "");
    return { state: "added", cells: [event.Timestamp ?? "", event["Source-Id"] ?? "", event.Syntax ?? "", body.slice(0, 2000)] };
  } catch {
    return { state: "added", cells: ["", "", "", data.slice(0, 2000)] };
  }
}

/** Extract what the table shows from a stream's DCAT description. */
function parseStream(dataset) {
  const sse = dataset["dcat:distribution"].find(distribution => distribution["dcat:mediaType"] === "text/event-stream");
  return {
    url: sse["dcat:accessURL"],
    title: dataset["dct:title"],
    type: dataset["dct:type"],
    rate: dataset["tw:itemsPerSecond"],
    historySize: dataset["tw:itemsKept"],
    newestTime: dataset["dct:temporal"]?.["dcat:endDate"] ?? "",
    sourceCount: dataset["sosa:madeBySensor"].length + dataset["tw:sensorsNotListed"],
    overlayUrl: dataset["tw:tracker"]?.map(tracker => tracker["@id"]).find(url => /^https?:/i.test(url)),
  };
}
