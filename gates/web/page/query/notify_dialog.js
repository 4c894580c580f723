// The "Notify me" dialog: notifications in this browser, and configuration or code for notifications elsewhere.

import { hasToken } from "../api/session.js";
import { brokerUrl } from "../api/settings.js";
import { queryForm } from "../rdf/tokenizer.js";
import { copyButton } from "../ui/clipboard.js";
import { dropdown, field, segmentedControl } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, toolRow } from "../ui/dom.js";
import { showToast } from "../ui/toast.js";
import { createConditionFields } from "./filter_dialog.js";
import { queryTitle } from "./query_title.js";
import { desktopPermission } from "./result_alerts.js";
import { buildSnippets } from "./snippets.js";

const TRIGGERS = [
  ["new-rows", "When a row starts to match"],
  ["any-change", "When anything changes"],
  ["off", "Never"],
];
const PERMISSION_NOTES = {
  denied:
    "The browser blocks desktop notifications for this site, so you get only a message in this page and a badge on the tab.",
  unavailable:
    "Desktop notifications need HTTPS or localhost, so you get only a message in this page and a badge on the tab.",
};

/** Let the user configure a ResultAlerts. `subscribe(sparql)` must make a query live; it may have gained a filter. */
export function showNotifyDialog(alerts, subscribe) {
  const { results } = alerts;
  const trigger = dropdown(TRIGGERS, alerts.isEnabled ? alerts.trigger : "new-rows");
  const condition = createConditionFields(results);
  condition.valueInput.placeholder = "Optional, such as 1000";
  condition.element.hidden = results.bag.size === 0 || queryForm(results.sparql) !== "SELECT";
  const buildQuery = () => (condition.valueInput.value ? condition.applyTo(results.sparql) : results.sparql);
  const snippetViewer = createSnippetViewer(buildQuery);
  condition.element.addEventListener("input", snippetViewer.refresh);
  const note = PERMISSION_NOTES[desktopPermission()] ?? "You get a desktop notification and a badge on the tab.";
  confirmDialog({
    title: "Notify me",
    action: "Save",
    content: [
      condition.element,
      field("In this browser", trigger),
      el("p", { class: "muted" }, `${note} This page must stay open.`),
      el("details", {}, el("summary", {}, "Without a browser: webhook or code"), snippetViewer.element),
    ],
    onSubmit: () => {
      if (trigger.value !== "off") subscribe(buildQuery());
      alerts.setTrigger(trigger.value);
      if (alerts.isEnabled && desktopPermission() === "default") Notification.requestPermission();
      showToast(`Notifications are ${alerts.isEnabled ? "on" : "off"} for this query.`);
    },
  });
}

function createSnippetViewer(buildQuery) {
  const build = sparql => buildSnippets({ sparql, title: queryTitle(sparql), brokerUrl, needsToken: hasToken() });
  const choices = build(buildQuery());
  const [hint, code] = [el("p", { class: "muted" }), el("pre", { tabindex: 0 })];
  let selectedId = choices[0].id;
  const show = id => {
    selectedId = id;
    try {
      const snippet = build(buildQuery()).find(candidate => candidate.id === id);
      [hint.textContent, code.textContent] = [snippet.hint, snippet.code];
    } catch (error) {
      // the condition's value is invalid
      [hint.textContent, code.textContent] = [error.message, ""];
    }
  };
  show(selectedId);
  const toolbar = toolRow(
    segmentedControl("Kind of code", choices, show).element,
    el("span", { class: "spacer" }),
    copyButton("Copy", () => code.textContent),
  );
  return { element: el("div", { class: "snippets" }, toolbar, hint, code), refresh: () => show(selectedId) };
}
