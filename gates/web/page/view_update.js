// Update: change the dataset.

import { change } from "./broker.js";
import { errorRanges } from "./diagnosis.js";
import { button, el, once, outcome } from "./dom.js";
import { editor } from "./editor.js";
import { keep, kept } from "./kept.js";
import { clock } from "./moments.js";

const KEPT = 20;
const FIRST = `PREFIX ex: <http://example.org/>
INSERT DATA { ex:kitchen ex:temperature 21.5 }`;

export function updateView() {
  const said = outcome("updated");
  const sent = el("ol", { class: "log", "aria-label": "What was sent, the newest first", tabindex: 0 });
  const send = button("Send", () => run(), { class: "main", title: "Ctrl-Enter" });
  const run = once(send, async () => {
    const sparql = text.whole();
    said.say("sending \u2026");
    try {
      const { words, changed } = await change(sparql);
      said.say(words, !changed);
      sent.prepend(el("li", {}, `${clock(Date.now())} `, button("again", () => { text.text = sparql; },
        { class: "quiet", "aria-label": `Edit again: ${sparql.slice(0, 80)}` }), ` ${words}: `, el("code", {}, sparql.slice(0, 200))));
      while (sent.children.length > KEPT) sent.lastChild.remove();
    } catch (error) {
      said.say(error.message, true);
      if (text.text === sparql) text.mark(errorRanges(sparql, error.message));
    }
  });
  const text = editor({ id: "update", label: "Update", text: kept("update")?.text ?? FIRST, run, edited: () => keep("update", { text: text.text }) });
  const element = el("div", {}, el("h2", {}, "Update"), text.element, el("div", { class: "tools" }, send, said.node), sent);
  return { id: "update", title: "Update", element, write: sparql => { text.text = sparql; } };
}
