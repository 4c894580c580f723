// The table of a broker's inputs, outputs, alarm rules and other parts that process data, as /health reports them.

import { showDialog } from "../ui/dialog.js";
import { button, el, toolRow } from "../ui/dom.js";
import { routeHref } from "../ui/router.js";
import { badge, formatCount, formatSeconds, formatUptime, renderMessage } from "./figures.js";
import { PolledTable } from "./polled_table.js";

// For each section of /health, a function that maps an entry to the table's columns.
const READERS = {
  inputs: entry => ({
    type: "Input",
    processed: entry.taken,
    failed: entry.refused + entry.lost,
    kept: entry.set_aside,
    lastFailure: entry.last_refusal || entry.last_unmatched,
    outcomes: entry.elements,
  }),
  outputs: entry => ({
    type: "Output",
    processed: entry.sent,
    failed: entry.set_aside,
    lastFailure: entry.last_set_aside,
  }),
  alarms: entry => ({ type: "Alarm rule", processed: entry.runs, failed: entry.failures }),
  triggers: entry => ({ type: "Trigger", processed: entry.runs, failed: entry.failures }),
  summaries: entry => ({ type: "Summary", processed: entry.runs, failed: entry.failures }),
  retention: entry => ({ type: "Retention", processed: entry.expired, failed: entry.failures }),
  history: entry => ({
    type: "History",
    processed: entry.recorded,
    failed: entry.failures,
    outcomes: { skipped: entry.skipped },
  }),
};
const OUTCOME_LABELS = { unchanged: "already there", future: "from the future", unmatched: "matched nothing" };
const COLUMNS = [
  ["Name", renderName, "name"],
  ["Type", row => row.type],
  ["State", renderState],
  ["Processed", row => row.processed, "number"],
  ["Queued", row => formatCount(row.waiting ?? null) + (row.more_waiting ? "+" : ""), "number"],
  ["Lag", row => (row.lag_s === 0 ? "0 s" : formatSeconds(row.lag_s ?? null)), "number"],
  ["Silent for", row => (row.silence_s === undefined ? "–" : formatUptime(row.silence_s)), "number"],
  ["Failed", row => row.failed, "number"],
  ["To retry", row => formatCount(row.kept ?? null), "number"],
  ["Outcomes", row => describeOutcomes(row.outcomes ?? {}), "wrapped"],
  ["Last problem", row => renderMessage(describeLastProblem(row) || "–"), "prose"],
];
const EXAMPLE_SETTINGS = `[sparql.prefixes]
ex = "http://example.org/"
sensor = "http://example.org/sensor/"
tw = "urn:triplewire:"

# Store a message such as {"temperature": 21.5, "door": "open"} from the MQTT topic sensors/ID.
[inputs.sensors]
url = "mqtt://localhost:1883/sensors/+"
sensor = "$topic.2"
values = ["temperature", "door"]

# Raise an alarm for a sensor that stays too warm for ten minutes.
[alarms.too_warm]
query = "SELECT * { ?sensor ex:reading [ ex:property ex:temperature ; ex:value ?value ; ex:time ?time ] }"
key = "sensor"
when = "?value > 30"
for = "10m"
time = "time"

# Call a webhook when an alarm is raised or cleared.
[outputs.pager]
url = "http://localhost:5000/alarms"
query = "SELECT * { ?alarm tw:about ?sensor FILTER NOT EXISTS { ?alarm tw:clearedAt ?cleared } }"`;

export function createIntegrationTable() {
  const title = "Inputs, outputs and automation";
  const showExample = () =>
    showDialog(
      title,
      el(
        "p",
        {},
        "Add sections like these to a file, and start the broker with ",
        el("code", {}, "--config FILE"),
        ".",
      ),
      el("pre", { tabindex: 0 }, EXAMPLE_SETTINGS),
    );
  const placeholder = toolRow(
    el(
      "span",
      { class: "muted" },
      "None run on this broker. They connect it to MQTT, Kafka and webhooks, and react to changes.",
    ),
    button("Show an example", showExample),
  );
  const table = new PolledTable(title, COLUMNS, {
    id: "integrations",
    key: row => `${row.type} ${row.name}`,
    placeholder,
  });
  return {
    element: el("div", { class: "titled" }, el("h3", {}, title), table.element),
    show: health => table.show(listRows(health)),
  };
}

/** Describe what has become of an input's elements or of a history's rows, as in "98 changed, 2 refused". */
function describeOutcomes(counts) {
  const parts = Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([outcome, count]) => `${formatCount(count)} ${OUTCOME_LABELS[outcome] ?? outcome}`);
  return parts.join(", ") || "–";
}

/** Describe an entry's problems. Its `trouble` names the cause of a failure only while that failure is recent. */
function describeLastProblem({ trouble, lastFailure, warning }) {
  const lacksCause = lastFailure && !trouble?.includes(lastFailure);
  const cause = lacksCause && (trouble ? `the last failure: ${lastFailure}` : lastFailure);
  return [trouble, cause, warning].filter(Boolean).join("; ");
}

function renderName({ name, type }) {
  if (type !== "Trigger") return el("span", { title: name }, name); // a long name is cut
  return el("a", { href: routeHref("operations", { panel: "triggers", trigger: name }) }, name);
}

/** Render the state of an entry of /health. */
export function renderState(row) {
  if (!row.trouble) return row.warning ? badge("Warning", "warning") : badge("OK", "success");
  if (row.recovered) return badge("Past loss", "warning");
  if (row.behind) return badge("Behind", "warning");
  return badge(row.stopped ? "Stopped" : "Failing", "error");
}

/** Return the table's rows, the failing ones first. */
function listRows(health) {
  return Object.entries(READERS)
    .flatMap(([section, read]) =>
      Object.entries(health[section]?.of ?? {}).map(([name, entry]) => ({ ...entry, ...read(entry), name })),
    )
    .sort((a, b) => Boolean(b.trouble) - Boolean(a.trouble));
}
