// The table of the broker's recent errors and rejected requests.

import { emptyState } from "../ui/controls.js";
import { el } from "../ui/dom.js";
import { badge, renderMessage, renderTime } from "./figures.js";
import { PolledTable } from "./polled_table.js";

// The log line of a failed HTTP request. Any other line is shown whole.
const FAILED_REQUEST =
  /^(?<request>[A-Z]+ \S+) (?:from (?<client>.*?): )?(?<status>\d{3}) (?:(?:[a-z_]+|parsing failed): )?(?<message>.*)$/s;
// log level: [text, style]
const BADGES = {
  info: ["Failed", ""],
  warning: ["Warning", "warning"],
  error: ["Error", "error"],
  critical: ["Critical", "error"],
};

export function createErrorsPanel() {
  const table = new PolledTable(
    "Errors",
    [
      ["Time", ({ time }) => renderTime(time)],
      [
        "Status",
        ({ status, level }) =>
          status ? badge(`HTTP ${status}`, Number(status) >= 500 ? "error" : "") : badge(...BADGES[level]),
      ],
      ["Message", ({ message }) => renderMessage(message), "prose"],
      ["Source", ({ request, source }) => el("code", {}, request ?? source), "name"],
      ["Client", ({ client }) => client ?? "–"],
      ["Count", ({ count }) => count, "number"],
    ],
    {
      id: "errors",
      key: ({ time, message }) => time + message,
      placeholder: emptyState(
        "CircleCheck",
        "No errors",
        "Warnings, errors and rejected requests since the broker started appear here.",
      ),
    },
  );
  return {
    id: "errors",
    title: "Errors",
    element: table.element,
    show: ({ errors }) =>
      table.show(errors.map(entry => ({ ...entry, ...FAILED_REQUEST.exec(entry.message)?.groups }))),
  };
}
