// One query: its text, and the answer to what was asked last, which may be another text by now.

import { hrefOf } from "./address.js";
import { Answer } from "./answer.js";
import { errorRanges } from "./diagnosis.js";
import { button, el } from "./dom.js";
import { editor } from "./editor.js";
import { Narrowing } from "./narrowing.js";
import { tokens, word } from "./tokens.js";

export class Sheet {
  // `edited` is called when the text is another, `asked` when something was asked or followed, or is so no longer.
  constructor(id, text, { edited, asked }) {
    this.id = id;
    this.asked = {};
    this.told = asked;
    this.answer = new Answer("Answer", {
      changed: () => this.changed(), refused: (sparql, words) => this.refused(sparql, words), rows: () => this.narrowing.refresh(),
    });
    this.narrowing = new Narrowing(this.answer, () => this.text, text => {
      this.editor.text = text;
      this.run(this.answer.following);
    });
    this.editor = editor({ id: `${id}-text`, label: "Query", text, run: () => this.run(this.answer.following), edited });
    this.link = button("Copy link", () => this.copy(), { class: "quiet", hidden: true });
    this.address = el("input", { readonly: true, hidden: true, "aria-label": "Link to this query" });
    this.element = el("div", { id, role: "tabpanel", "aria-labelledby": `tab-${id}`, class: "sheet", hidden: true }, this.editor.element,
      el("div", { class: "tools" }, button("Ask", () => this.run(false), { class: "main", title: "Ctrl-Enter" }),
        button("Follow", () => this.run(true), { title: "Keep the answer current" }), this.answer.stopper, this.link, this.address, this.answer.said.node),
      this.narrowing.element, this.answer.element);
  }

  get text() {
    return this.editor.text;
  }

  run(live) {
    this.start(this.editor.whole(), live);
  }

  start(sparql, live) {
    this.asked = live ? { sparql, live: 1 } : { sparql };
    if (live) this.answer.follow(sparql);
    else this.answer.ask(sparql);
  }

  // What an address has; it is there already where somebody only came back to it.
  restore(sparql, live) {
    const same = this.asked.sparql === sparql && this.answer.following === live;
    if (!same || this.answer.element.hidden) this.start(sparql, live);
  }

  changed() {
    if (this.asked.live && !this.answer.following) this.asked = { sparql: this.asked.sparql };
    this.link.hidden = !this.asked.sparql;
    this.address.hidden = true; // it was that of another query
    this.told();
  }

  // Mark the place of a syntax error, and return the message to show.
  refused(sparql, description) {
    if (sparql === this.text) this.editor.mark(errorRanges(sparql, description));
    return description;
  }

  shown() {
    this.answer.grid.refresh();
  }

  focus() {
    this.editor.focus();
  }

  // A browser lets pages write into the clipboard on HTTPS and on the machine itself; elsewhere only what is selected is copied.
  async copy() {
    this.address.value = new URL(hrefOf("query", this.asked), location.href).href;
    const isWritten = await navigator.clipboard?.writeText(this.address.value).then(() => true, () => false);
    this.address.hidden = Boolean(isWritten);
    if (!isWritten) {
      this.address.select();
      if (!document.execCommand("copy")) return;
    }
    this.link.textContent = "Copied";
    setTimeout(() => { this.link.textContent = "Copy link"; }, 2000);
  }

  close() {
    this.answer.stop();
    this.element.remove();
    this.tab.remove();
  }
}

// What a query is called: its first comment, or the variables of its results.
export function titleOf(sparql) {
  const comment = /^\s*#+\s*(\S.*)/.exec(sparql)?.[1];
  const all = tokens(sparql);
  const begin = all.findIndex(token => word(token) === "SELECT");
  const end = all.findIndex((token, at) => at > begin && (token.text === "{" || word(token) === "WHERE"));
  const names = begin < 0 ? [] : all.slice(begin, end < 0 ? undefined : end).filter(token => token.kind === "variable").map(token => token.text.slice(1));
  const title = comment ?? ([...new Set(names)].join(" ") || (all.length ? "everything" : "new query"));
  return title.length > 28 ? `${title.slice(0, 27)}\u2026` : title;
}
