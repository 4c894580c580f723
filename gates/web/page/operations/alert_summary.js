// The broker's health in one card: the problems that /health reports, slow clients, and alerts.

import { el, pluralize, setText, toolRow } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { connectionName, isSlow } from "./connections_panel.js";
import { badge, formatUptime, renderMessage, renderTime } from "./figures.js";
import { setContent } from "./polled_table.js";

// severity: [text, style]
const BADGES = {
  page: ["Critical", "error"],
  failing: ["Failing", "error"],
  loss: ["Past loss", "warning"],
  ticket: ["Warning", "warning"],
  pending: ["Pending", ""],
  advice: ["Advice", ""],
};
// These rules repeat what /health reports sooner and with the reason.
const REDUNDANT_RULES = ["TriplewireStuck", "TriplewirePartFailing", "TriplewireDataLost", "TriplewireInputLosing"];

export function createAlertSummary() {
  const [symbol, heading, uptime] = [el("span", { class: "tools" }), el("h3", { id: "alert-summary" }), el("small")];
  const list = el("div", { class: "alerts", tabindex: 0, role: "region", "aria-label": "Alerts" });
  const element = el(
    "div",
    { class: "card alert-summary" },
    toolRow(symbol, heading, el("span", { class: "spacer" }), uptime),
    list,
  );
  return {
    element,
    show(report) {
      const alerts = collectAlerts(report);
      const problemCount = alerts.filter(({ severity }) => !["pending", "advice"].includes(severity)).length;
      element.classList.toggle("has-problems", problemCount > 0);
      setContent(symbol, icon(problemCount ? "TriangleAlert" : "CircleCheck"));
      setText(heading, problemCount ? pluralize(problemCount, "problem") : "Healthy");
      setText(uptime, `Uptime ${formatUptime(report.health.uptime_s)}`);
      list.hidden = alerts.length === 0;
      setContent(list, el("ul", {}, ...alerts.map(renderAlert)));
    },
  };
}

function collectAlerts({ health, alerts, connections }) {
  const slowConnections = connections.filter(isSlow);
  const slowClients =
    slowConnections.length === 1 ? `${connectionName(slowConnections[0])} is` : `${slowConnections.length} clients are`;
  return [
    health.status === "stuck" && {
      severity: "page",
      summary: `One request has blocked all updates for ${formatUptime(health.busy_s)}`,
    },
    ...Object.entries(health.problems).flatMap(([part, { reason, since }]) =>
      splitReason(reason, health[part]?.of).map(([text, entry], _, texts) => ({
        severity: entry?.recovered ? "loss" : "failing",
        summary: `${part}: ${text}`,
        since: texts.length === 1 && since, // it is known only for the first of several
      })),
    ),
    slowConnections.length > 0 && { severity: "ticket", summary: `${slowClients} reading notifications too slowly` },
    ...alerts
      .filter(({ alert }) => !REDUNDANT_RULES.includes(alert))
      .map(alert => ({
        ...alert,
        severity: alert.state === "firing" ? alert.severity : "pending",
        since: alert.since * 1000,
      })),
    health.dataset?.advice && { severity: "advice", summary: health.dataset.advice },
  ].filter(Boolean);
}

/** Divide the reason for which a part fails into [text, entry] for each of its `entries` that fails, such as inputs. */
function splitReason(reason, entries = {}) {
  const parts = Object.entries(entries).flatMap(([name, entry]) =>
    entry.trouble ? [[`${name}: ${entry.trouble}`, entry]] : [],
  );
  if (parts.length < 2 && !parts[0]?.[1].recovered) return [[reason]];
  const rest = parts.reduce((text, [trouble]) => text.replace(trouble, ""), reason.replace(/and [\d,]+ more$/, ""));
  return [...parts, [rest.replace(/^[; ]+|[; ]+$/g, "")]].filter(([text]) => text);
}

function renderAlert({ severity, summary, description, since }) {
  return el(
    "li",
    {},
    badge(...BADGES[severity]),
    el("span", { class: "spacer" }, renderMessage(summary), description && el("small", {}, renderMessage(description))),
    since && el("small", {}, "since ", renderTime(since)),
  );
}
