// The Update tab: an editor for SPARQL updates, and a list of the updates sent.

import { createEditor } from "../editor/editor.js";
import { errorRanges } from "../editor/syntax_errors.js";
import { prefixDeclarations } from "../rdf/query_builder.js";
import { el, preventOverlap, statusLine, toolRow, viewHeader } from "../ui/dom.js";
import { formatTime } from "../ui/format.js";
import { labeledButton } from "../ui/icons.js";
import { loadDraft, saveDraft } from "../ui/storage.js";
import { createRefusalList } from "../validation/refusal.js";
import { CANCELED_MESSAGE, confirmRemovals } from "./removal_dialog.js";
import { sendRepeatableUpdate } from "./repeatable_update.js";

const MAX_HISTORY_ENTRIES = 20;
const LEADING_PREFIXES = /^(\s*PREFIX\s[^<]*<[^>]*>)*\s*/i;
const DEFAULT_UPDATE = "INSERT DATA { ex:kitchen ex:temperature 21.5 }";

export function createUpdateView() {
  const status = statusLine("update-status");
  const refusal = createRefusalList(status);
  const setText = sparql => {
    editor.text = sparql;
  };
  const history = createHistory(sparql => {
    setText(sparql);
    editor.focus();
  });
  const sendButton = labeledButton("Play", "Send", () => send(), { class: "primary", title: "Ctrl+Enter" });
  const send = preventOverlap(sendButton, async () => {
    const sparql = await editor.declareMissingPrefixes();
    refusal.clear();
    try {
      status.show("Checking…");
      if (!(await confirmRemovals(sparql))) {
        status.show(CANCELED_MESSAGE);
        return;
      }
      status.show("Sending…");
      const { message, hasChanged } = await sendRepeatableUpdate(sparql);
      status.show(message, !hasChanged);
      history.add(sparql, message);
    } catch (error) {
      refusal.showError(error);
      if (editor.text === sparql) editor.markErrors(errorRanges(sparql, error.message));
    }
  });
  const editor = createEditor({
    id: "update",
    label: "Update",
    text: loadDraft("update")?.text ?? prefixDeclarations(["ex"]) + DEFAULT_UPDATE,
    onRun: send,
    onEdit: () => saveDraft("update", { text: editor.text }),
  });
  const element = el(
    "div",
    { class: "view update-view" },
    viewHeader(
      el("h2", {}, "Update"),
      el("span", { class: "muted" }, "An update that removes triples shows them and asks first."),
    ),
    el("div", { class: "card" }, editor.element, toolRow(sendButton, status.element), refusal.element),
    history.element,
  );
  return { id: "update", title: "Update", icon: "Pencil", element, setText };
}

/** Create the list of sent updates. Return { element, add(sparql, message) }. */
function createHistory(onEdit) {
  const list = el("ol", { class: "log", "aria-label": "Sent updates, newest first" });
  const introduction = el("p", { class: "muted" }, "The updates that you send appear here until you reload the page.");
  const add = (sparql, message) => {
    const excerpt = sparql.replace(LEADING_PREFIXES, "").slice(0, 200);
    introduction.hidden = true;
    list.prepend(
      el(
        "li",
        {},
        el("time", { class: "muted" }, formatTime(Date.now())),
        el("div", {}, el("code", {}, excerpt), el("span", { class: "muted" }, message)),
        labeledButton("Pencil", "Edit", () => onEdit(sparql), {
          class: "quiet",
          "aria-label": `Edit again: ${excerpt.slice(0, 80)}`,
        }),
      ),
    );
    list.children[MAX_HISTORY_ENTRIES]?.remove();
  };
  return { element: el("div", { class: "card" }, el("h3", {}, "History"), introduction, list), add };
}
