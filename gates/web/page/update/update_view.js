// The Update tab: an editor for SPARQL updates, and a list of the updates sent.

import { sendUpdate } from "../api/broker.js";
import { button, el, preventOverlap, statusLine } from "../ui/dom.js";
import { createEditor } from "../editor/editor.js";
import { loadValue, saveValue } from "../ui/storage.js";
import { errorRanges } from "../editor/syntax_errors.js";
import { formatTimeOfDay } from "../charts/time_ticks.js";

const MAX_HISTORY_ENTRIES = 20;
const DEFAULT_UPDATE = `PREFIX ex: <http://example.org/>
INSERT DATA { ex:kitchen ex:temperature 21.5 }`;

export function createUpdateView() {
  const status = statusLine("update-status");
  const historyList = el("ol", { class: "log", "aria-label": "Sent updates, newest first", tabindex: 0 });
  const sendButton = button("Send", () => send(), { class: "primary", title: "Ctrl-Enter" });
  const setText = sparql => { editor.text = sparql; };
  const send = preventOverlap(sendButton, async () => {
    const sparql = editor.declareMissingPrefixes();
    status.show("sending \u2026");
    try {
      const { message, hasChanged } = await sendUpdate(sparql);
      status.show(message, !hasChanged);
      const editButton = button("Edit", () => setText(sparql),
        { class: "quiet", "aria-label": `Edit again: ${sparql.slice(0, 80)}` });
      historyList.prepend(
        el("li", {}, `${formatTimeOfDay(Date.now())} `, editButton, ` ${message}: `, el("code", {}, sparql.slice(0, 200))));
      while (historyList.children.length > MAX_HISTORY_ENTRIES) historyList.lastChild.remove();
    } catch (error) {
      status.show(error.message, true);
      if (editor.text === sparql) editor.markErrors(errorRanges(sparql, error.message));
    }
  });
  const editor = createEditor({
    id: "update", label: "Update", text: loadValue("update")?.text ?? DEFAULT_UPDATE, onRun: send,
    onEdit: () => saveValue("update", { text: editor.text }),
  });
  const element = el("div", {},
    el("h2", {}, "Update"), editor.element, el("div", { class: "tools" }, sendButton, status.element), historyList);
  return { id: "update", title: "Update", icon: "Pencil", element, setText };
}
