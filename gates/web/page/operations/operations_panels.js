// The panels at the top of the Operations tab: alerts, connections and recent errors.

import { getJson, sendDelete } from "../api/broker.js";
import { button, el, pluralize, setText, statusLine } from "../ui/dom.js";
import { paths } from "../api/settings.js";
import { formatTimeOfDay } from "../charts/time_ticks.js";

const MAX_STALL_SECONDS = 1; // a write that takes longer is waiting for the client to read
const SEVERITY_LABELS = { page: "critical", ticket: "warning", pending: "pending" };

/** List of the broker's alerts, the problems that /health reports, and slow connections. */
export class AlertSummary {
  constructor() {
    this.heading = el("h3", { id: "alert-summary" });
    this.list = el("ul", { class: "alerts" });
    this.element = el("section", { "aria-labelledby": "alert-summary", class: "alert-summary" }, this.heading, this.list);
  }

  async refresh(slowConnections) {
    const [{ alerts }, health] = await Promise.all([getJson(paths.alerts), getJson(paths.health)]);
    const problemItems = [
      ...Object.entries(health.problems).map(
        ([part, { reason, since }]) => createAlertItem("page", `${part}: ${reason}`, "", Date.parse(since))),
      ...slowConnections.map(connection => createAlertItem("ticket", `${connectionName(connection)} is not reading its notifications`, "")),
    ];
    const alertItems = alerts.map(({ state, severity, summary, description, since }) => (
      createAlertItem(state === "firing" ? severity : "pending", summary, description, since * 1000)));
    const problemCount = alerts.filter(({ state }) => state === "firing").length + problemItems.length;
    setText(this.heading, problemCount ? pluralize(problemCount, "problem") : alerts.length ? "No problems yet" : "No problems");
    this.element.classList.toggle("error", problemCount > 0);
    this.list.replaceChildren(...problemItems, ...alertItems);
  }
}

function createAlertItem(severity, summary, description, since) {
  return el("li", { class: severity }, el("b", {}, SEVERITY_LABELS[severity]), ` ${summary} `,
    since && el("small", {}, `since ${formatTimeOfDay(since)}. ${description}`));
}

/** Table of subscriber connections. Its rows keep their order while the user may be about to press a button. */
export class ConnectionList {
  constructor() {
    this.status = statusLine();
    this.rowsById = new Map();
    this.slowConnections = [];
    this.body = el("tbody", { id: "connections" });
    this.emptyNote = el("p", { class: "muted" }, "No clients are connected.");
    const columnNames = ["client", "address", "since", "subscriptions", "unread", "state", "action"];
    const head = el("thead", {}, el("tr", {}, ...columnNames.map(name => el("th", { scope: "col" }, name))));
    this.table = el("div", { class: "wide", tabindex: 0, role: "region", "aria-label": "Connections" },
      el("table", { class: "plain level", "aria-label": "Connections" }, head, this.body));
    this.element = el("div", {}, this.emptyNote, this.table, this.status.element);
  }

  async refresh() {
    const { connections } = await getJson(paths.connections);
    this.slowConnections = connections.filter(isSlow);
    this.emptyNote.hidden = connections.length > 0;
    this.table.hidden = connections.length === 0;
    const rowsById = new Map(connections.map(
      connection => [connection.id, this.rowsById.get(connection.id) ?? this.createRow(connection)]));
    for (const connection of connections) updateRow(rowsById.get(connection.id), connection);
    for (const [id, row] of this.rowsById) if (!rowsById.has(id)) row.remove();
    this.rowsById = rowsById;
    const rows = [...rowsById.values()];
    if (!this.body.matches(":hover, :focus-within") || this.body.children.length !== rows.length) {
      if (rows.some((row, index) => this.body.children[index] !== row)) this.body.append(...rows);
    }
  }

  createRow(connection) {
    const disconnectButton = button("Disconnect", async () => {
      try {
        await sendDelete(`${paths.connections}/${connection.id}`);
        this.status.show(`${connectionName(connection)} was disconnected. It may reconnect.`);
      } catch (error) {
        this.status.show(error.message, true);
      }
      await this.refresh().catch(() => {});
    }, { "aria-label": `Disconnect connection ${connection.id}` });
    return el("tr", {}, ...Array.from({ length: 6 }, () => el("td")), el("td", {}, disconnectButton));
  }
}

const connectionName = ({ client, kind, id }) => `${client || kind} ${id}`;
const isSlow = connection => connection.coalesced || connection.stalled_s > MAX_STALL_SECONDS;

function updateRow(row, connection) {
  const { address, since, subscriptions, waiting, stalled_s: stalledSeconds, coalesced } = connection;
  const state = stalledSeconds > MAX_STALL_SECONDS ? `slow: has not read for ${Math.round(stalledSeconds)} s`
    : coalesced ? "slow: notifications are coalesced" : "";
  const values = [
    connectionName(connection), address ?? "", formatTimeOfDay(since * 1000), subscriptions,
    waiting ? pluralize(waiting, "change") : "", state,
  ];
  values.forEach((value, column) => setText(row.children[column], String(value)));
  row.classList.toggle("slow", isSlow(connection));
}

/** List of the broker's recent errors and rejected requests. */
export class ErrorList {
  constructor() {
    this.element = el("ol", { class: "log", id: "errors", tabindex: 0, "aria-label": "Recent errors, newest first" });
    this.emptyNote = el("p", { class: "muted" }, "None since the start.");
  }

  async refresh() {
    const { errors } = await getJson(paths.errors);
    this.emptyNote.hidden = errors.length > 0;
    const key = JSON.stringify(errors);
    if (key === this.renderedKey) return;
    this.renderedKey = key;
    this.element.replaceChildren(...errors.map(({ time, level, message, count }) => el("li", { class: level },
      `${formatTimeOfDay(Date.parse(time))} ${message}${count > 1 ? ` (${count} times)` : ""}`)));
  }
}
