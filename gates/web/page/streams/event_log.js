// The latest events of a stream, with a chart of their rate.

import { hasToken, isAnonymous } from "../api/session.js";
import { createChartCard } from "../operations/chart_card.js";
import { badge, formatRate, renderTime } from "../operations/figures.js";
import { renderTerm, termText } from "../rdf/term_view.js";
import { announce } from "../ui/announce.js";
import { FrameBatcher } from "../ui/batching.js";
import { el, pluralize, setText, toolRow } from "../ui/dom.js";
import { Grid } from "../ui/grid.js";

const MAX_EVENTS = 1000;
const MAX_BODY_CHARACTERS = 10_000;
const CHART_SECONDS = 60;
const RATE_SECONDS = 10;

// The types of the events that stand for others, which the replay buffer or a relay no longer had
const GAP_TYPES = ["Triplewire-History-Gap", "Triplewire-Gap"];
const GAP_ROW = { type: "gap", source: "", syntax: "", body: "Events may be missing here." };
// The types of a query's stream say what has become of the rows in the body.
const TYPE_STYLES = new Map([
  ["added", "success"],
  ["removed", "error"],
  [GAP_ROW.type, "warning"],
]);

const currentSecond = () => Math.floor(Date.now() / 1000);

/** Table of events, newest first, below a chart and a row with the given controls. */
export class EventLog {
  constructor(...controls) {
    this.summary = el("span", { id: "stream-rate", class: "muted" });
    this.gapNotice = el("p", { class: "notice warning", role: "status", hidden: true });
    this.chart = createChartCard("Events", "per second", "Measuring…");
    this.grid = new Grid("Events", {
      renderCells: ({ time, type, source, syntax, body }) => [
        renderTime(time),
        type && badge(type, TYPE_STYLES.get(type)),
        source,
        syntax,
        renderTerm({ type: "literal", value: body }),
      ],
    });
    this.grid.setColumns(["Time", "Type", "Source", "Syntax", "Body"]);
    this.example = el("pre", { tabindex: 0 });
    this.placeholder = el(
      "div",
      { class: "card" },
      el("h3", {}, "No events yet"),
      el("p", { class: "muted" }, "New events appear here as they arrive."),
      this.example,
    );
    this.batcher = new FrameBatcher(events => this.addEvents(events));
    this.element = el(
      "div",
      { class: "event-log", hidden: true },
      toolRow(...controls, el("span", { class: "spacer" }), this.summary),
      this.gapNotice,
      this.chart.element,
      this.grid.element,
      this.placeholder,
    );
  }

  /** Clear the log, and start measuring the rate of a stream. */
  start(stream) {
    this.batcher.clear();
    this.title = stream.title;
    this.rows = [];
    this.eventCount = this.gapCount = 0;
    this.gapNotice.hidden = true;
    this.countsBySecond = new Map();
    this.startSecond = currentSecond();
    this.example.hidden = stream.type !== "publish";
    this.example.textContent = buildPublishCommand(stream);
    this.element.hidden = this.chart.element.hidden = false;
    this.showRows();
    this.showRate();
    this.rateTimer = setInterval(() => this.showRate(), 1000);
  }

  /** Stop measuring. The events and the chart stay visible. */
  stop() {
    clearInterval(this.rateTimer);
    this.batcher.flush();
    this.placeholder.hidden = true;
    this.chart.element.hidden = this.eventCount === 0;
    setText(this.summary, pluralize(this.eventCount, "event"));
  }

  push(data) {
    // A busy stream has too many events to parse them all.
    const event = GAP_TYPES.some(type => data.includes(type)) && parseEvent(data);
    if (event && GAP_TYPES.includes(event.type)) return this.addGap(event.time);
    const second = currentSecond();
    this.countsBySecond.set(second, (this.countsBySecond.get(second) ?? 0) + 1);
    this.eventCount += 1;
    this.batcher.push(data);
  }

  /** Mark where events were missed. The notice stays after that row has left the table. */
  addGap(time) {
    this.batcher.flush();
    this.gapCount += 1;
    this.rows = [{ ...GAP_ROW, time }, ...this.rows].slice(0, MAX_EVENTS);
    this.showRows();
    this.gapNotice.hidden = false;
    const gaps = pluralize(this.gapCount, "gap");
    setText(this.gapNotice, `Events may be missing: this list has ${gaps} that the broker could not fill.`);
  }

  addEvents(events) {
    this.rows = [...events.slice(-MAX_EVENTS).map(parseEvent).reverse(), ...this.rows].slice(0, MAX_EVENTS);
    this.showRows();
    this.showSummary();
    announce(`${pluralize(events.length, "event")} from ${this.title}`);
  }

  showRows() {
    this.placeholder.hidden = this.rows.length > 0;
    this.grid.element.hidden = this.rows.length === 0;
    this.grid.setRows(this.rows.length, index => this.rows[index]);
  }

  showSummary() {
    setText(this.summary, `${pluralize(this.eventCount, "event")} · ${formatRate(this.rate)}`);
  }

  /** Show the rate in the seconds that are complete. */
  showRate() {
    const endSecond = currentSecond();
    const firstSecond = Math.max(this.startSecond, endSecond - CHART_SECONDS);
    for (const second of this.countsBySecond.keys()) if (second < firstSecond) this.countsBySecond.delete(second);
    const points = Array.from({ length: endSecond - firstSecond }, (_, index) => [
      (firstSecond + index) * 1000,
      this.countsBySecond.get(firstSecond + index) ?? 0,
    ]);
    const recentPoints = points.slice(-RATE_SECONDS);
    this.rate = recentPoints.reduce((sum, [, count]) => sum + count, 0) / (recentPoints.length || 1);
    this.showSummary();
    this.chart.show([{ id: "rate", name: this.title, points }]);
  }
}

function parseEvent(data) {
  try {
    const event = JSON.parse(data);
    const body = typeof event.Body === "string" ? event.Body : JSON.stringify(event.Body ?? "");
    return {
      time: event.Timestamp,
      type: event["Event-Type"] ?? "",
      source: event["Source-Id"] ?? "",
      syntax: event.Syntax ?? "",
      body: truncate(describeNotification(event.Syntax, body) || body),
    };
  } catch {
    return { type: "", source: "", syntax: "", body: truncate(data) };
  }
}

/** List the rows that an event of a query's stream adds and removes. Return "" for any other event. */
function describeNotification(syntax, body) {
  if (syntax !== "application/sparql-results+json") return "";
  try {
    const { addedResults, removedResults } = JSON.parse(body).notification;
    const describeRow = row =>
      Object.entries(row)
        .map(([name, term]) => `${name}: ${termText(term)}`)
        .join(", ");
    const listRows = (sign, { results }) => results.bindings.map(row => `${sign} ${describeRow(row)}`);
    return [...listRows("+", addedResults), ...listRows("−", removedResults)].join("; ");
  } catch {
    return ""; // a publisher may send any body with this syntax
  }
}

const truncate = text => (text.length > MAX_BODY_CHARACTERS ? `${text.slice(0, MAX_BODY_CHARACTERS)}…` : text);

function buildPublishCommand({ url }) {
  const event = { "Event-Id": `test-${Date.now()}`, "Source-Id": "test", Syntax: "text/plain", Body: "Hello" };
  const needsToken = hasToken() || isAnonymous();
  return [
    `# Publish a test event${needsToken ? ". TOKEN is a token of a client that may publish to this stream." : ""}`,
    `curl ${new URL("publish", url)} -H 'Content-Type: application/json' \\`,
    ...(needsToken ? ['  -H "Authorization: Bearer $TOKEN" \\'] : []),
    `  -d '${JSON.stringify(event)}'`,
  ].join("\n");
}
