// The "Notify me" dialog: notifications in this browser, and configuration or code for notifications elsewhere.

import { hasToken } from "../api/session.js";
import { brokerUrl } from "../api/settings.js";
import { copyButton } from "../ui/clipboard.js";
import { dropdown, field, segmentedControl } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el } from "../ui/dom.js";
import { showToast } from "../ui/toast.js";
import { queryTitle } from "./query_title.js";
import { desktopPermission } from "./result_alerts.js";
import { buildSnippets } from "./snippets.js";

const TRIGGERS = [["new-rows", "When a new row appears"], ["any-change", "When anything changes"], ["off", "Never"]];
const PERMISSION_NOTES = {
  denied: "The browser blocks desktop notifications for this site, so you get only a badge on the tab.",
  unavailable: "Desktop notifications need HTTPS or localhost, so you get only a badge on the tab.",
};

/** Let the user configure a ResultAlerts. The promise resolves when the dialog closes. */
export async function showNotifyDialog(alerts, sparql) {
  const trigger = dropdown(TRIGGERS, alerts.isEnabled ? alerts.trigger : "new-rows");
  const note = PERMISSION_NOTES[desktopPermission()] ?? "You get a desktop notification and a badge on the tab.";
  await confirmDialog({
    title: "Notify me", action: "Save",
    content: [
      field("In this browser", trigger), el("p", { class: "muted" }, `${note} This page must stay open. To set a threshold, use Filter first.`),
      el("h3", {}, "Without a browser"), createSnippetViewer(sparql),
    ],
    onSubmit: () => {
      alerts.setTrigger(trigger.value);
      if (alerts.isEnabled && desktopPermission() === "default") Notification.requestPermission();
      showToast(`Notifications are ${alerts.isEnabled ? "on" : "off"} for this query.`);
    },
  });
}

function createSnippetViewer(sparql) {
  const snippets = buildSnippets({ sparql, title: queryTitle(sparql), brokerUrl, needsToken: hasToken() });
  const [hint, code] = [el("p", { class: "muted" }), el("pre", { tabindex: 0 })];
  const show = id => {
    const snippet = snippets.find(candidate => candidate.id === id);
    [hint.textContent, code.textContent] = [snippet.hint, snippet.code];
  };
  show(snippets[0].id);
  return el("div", { class: "snippets" },
    el("div", { class: "tools" }, segmentedControl("Kind of code", snippets, show).element, el("span", { class: "spacer" }),
      copyButton("Copy", () => code.textContent)),
    hint, code);
}
