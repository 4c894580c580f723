// One query in the Query tab: its editor, and the results of the last run. The text may have been edited since.

import { button, el } from "./dom.js";
import { createEditor } from "./editor.js";
import { FilterForm } from "./filter_form.js";
import { ResultsView } from "./results_view.js";
import { routeHref } from "./router.js";
import { errorRanges } from "./syntax_errors.js";
import { tokenize, upperText } from "./tokenizer.js";

const MAX_TITLE_CHARACTERS = 28;

/** Editor, toolbar and results of one query. */
export class QueryPanel {
  /** `onEdit()` is called when the text changes, and `onStateChange()` when a query or subscription starts or ends. */
  constructor(id, text, { onEdit, onStateChange }) {
    this.id = id;
    this.routeParameters = {}; // of the last run: { sparql, live }
    this.onStateChange = onStateChange;
    this.results = new ResultsView("Results", {
      onStateChange: () => this.handleStateChange(),
      onRejected: (sparql, message) => this.markSyntaxError(sparql, message),
      onRowsChange: () => this.filterForm.refresh(),
    });
    this.filterForm = new FilterForm(this.results.bag, () => this.text, filteredText => {
      this.editor.text = filteredText;
      this.runEditorText(this.results.isSubscribed);
    });
    this.editor = createEditor({
      id: `${id}-text`, label: "Query", text, onRun: () => this.runEditorText(this.results.isSubscribed), onEdit,
    });
    this.copyButton = button("Copy link", () => this.copyLink(), { class: "secondary", hidden: true });
    this.linkInput = el("input", { readonly: true, hidden: true, "aria-label": "Link to this query" });
    const toolbar = el("div", { class: "tools" },
      button("Run", () => this.runEditorText(false), { class: "primary", title: "Ctrl-Enter" }),
      button("Subscribe", () => this.runEditorText(true), { title: "Keep the results up to date" }),
      this.results.stopButton, this.copyButton, this.linkInput, this.results.status.element);
    this.element = el("div", { id, role: "tabpanel", "aria-labelledby": `tab-${id}`, class: "query-panel", hidden: true },
      this.editor.element, toolbar, this.filterForm.element, this.results.element);
  }

  get text() {
    return this.editor.text;
  }

  runEditorText(isLive) {
    this.run(this.editor.declareMissingPrefixes(), isLive);
  }

  run(sparql, isLive) {
    this.routeParameters = isLive ? { sparql, live: 1 } : { sparql };
    if (isLive) this.results.subscribe(sparql);
    else this.results.runQuery(sparql);
  }

  /** Run the query of a route, unless its results are already shown. */
  restore(sparql, isLive) {
    const isCurrent = this.routeParameters.sparql === sparql && this.results.isSubscribed === isLive;
    if (!isCurrent || this.results.element.hidden) this.run(sparql, isLive);
  }

  handleStateChange() {
    const { sparql, live } = this.routeParameters;
    if (live && !this.results.isSubscribed) this.routeParameters = { sparql };
    this.copyButton.hidden = !sparql;
    this.linkInput.hidden = true; // it holds the link to the previous query
    this.onStateChange();
  }

  /** Mark the position of a syntax error, unless the text has been edited since. */
  markSyntaxError(sparql, message) {
    if (sparql === this.text) this.editor.markErrors(errorRanges(sparql, message));
  }

  onShow() {
    this.results.grid.refresh();
  }

  /** Copy the link to the query. The Clipboard API needs HTTPS or localhost, so the fallback copies a selection. */
  async copyLink() {
    this.linkInput.value = new URL(routeHref("query", this.routeParameters), location.href).href;
    const isCopied = await navigator.clipboard?.writeText(this.linkInput.value).then(() => true, () => false);
    this.linkInput.hidden = Boolean(isCopied);
    if (!isCopied) {
      this.linkInput.select();
      if (!document.execCommand("copy")) return;
    }
    this.copyButton.textContent = "Copied";
    setTimeout(() => { this.copyButton.textContent = "Copy link"; }, 2000);
  }

  close() {
    this.results.stop();
    this.element.remove();
    this.tab.remove();
  }
}

/** Return a short title for a query: its leading comment, or else its selected variables. */
export function queryTitle(sparql) {
  const comment = /^\s*#+\s*(\S.*)/.exec(sparql)?.[1];
  const tokens = tokenize(sparql);
  const start = tokens.findIndex(token => upperText(token) === "SELECT");
  const end = tokens.findIndex((token, index) => index > start && (token.text === "{" || upperText(token) === "WHERE"));
  const projection = start < 0 ? [] : tokens.slice(start, end < 0 ? undefined : end);
  const variables = projection.filter(token => token.kind === "variable").map(token => token.text.slice(1));
  const title = comment ?? ([...new Set(variables)].join(" ") || (tokens.length ? "untitled" : "new query"));
  return title.length > MAX_TITLE_CHARACTERS ? `${title.slice(0, MAX_TITLE_CHARACTERS - 1)}\u2026` : title;
}
