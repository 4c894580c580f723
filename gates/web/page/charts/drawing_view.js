// What all visualizations share: controls for options, a note on what is not drawn, and labels that arrive later.

import { cachedLabel, requestLabel, watchLabels } from "../rdf/labels.js";
import { resourceHref, termText } from "../rdf/term_view.js";
import { throttle } from "../ui/batching.js";
import { dropdown } from "../ui/controls.js";
import { el, setText } from "../ui/dom.js";
import { formatNumber, limitText } from "../ui/format.js";
import { patchChildren } from "./patch.js";
import { setCuttableText } from "./text.js";

const LABEL_REDRAW_INTERVAL_MS = 100;

/** Base class for the contract in visualizations.js. A subclass implements `draw(variables, rows)`, which fills `body`. */
export class DrawingView {
  constructor(label, { isCompact = false, options = {}, onOptionsChange = () => {}, sparql = "" } = {}) {
    Object.assign(this, { label, isCompact, options, onOptionsChange, sparql });
    this.results = null;
    const change = ({ target }) => this.setOption(target.name, target.value);
    this.controls = el("div", { class: "drawing-options", hidden: true, on: { change } });
    this.body = el("div", { class: "drawing-body" });
    this.note = el("p", { class: "drawing-note" });
    this.element = el("div", { class: `drawing${isCompact ? " compact" : ""}` }, this.controls, this.body, this.note);
    this.scheduleRedraw = throttle(() => this.redraw(), LABEL_REDRAW_INTERVAL_MS);
    this.shownLabels = new Map(); // IRI -> label
    watchLabels(this.element, this.shownLabels, () => {
      this.shownLabels.clear();
      this.scheduleRedraw();
    });
  }

  /** Return the text for a term, and redraw when its label arrives, changes or is deleted. */
  textOf = term => {
    if (term?.type === "uri") {
      const label = cachedLabel(term.value);
      if (label === null) requestLabel(term.value, this.scheduleRedraw);
      else this.shownLabels.set(term.value, label);
    }
    return limitText(termText(term));
  };

  show(variables, rows) {
    this.results = { variables, rows };
    this.shownLabels.clear();
    this.redraw();
  }

  redraw() {
    if (this.results) this.draw(this.results.variables, this.results.rows);
  }

  /** Show a dropdown for each [option name, title, [[value, text], ...]] that has more than one choice. */
  showControls(...controls) {
    const visibleControls = this.isCompact
      ? []
      : controls.filter(([name, , choices]) => choices.length > 1 || this.options[name]);
    this.controls.hidden = visibleControls.length === 0;
    patchChildren(
      this.controls,
      visibleControls.map(([name, title, choices]) =>
        el("label", {}, title, dropdown([["", "Auto"], ...choices], this.options[name], { name, "aria-label": title })),
      ),
    );
    for (const select of this.controls.querySelectorAll("select")) {
      const value = select.querySelector("[selected]")?.value ?? "";
      if (select.value !== value) select.value = value;
    }
  }

  setOption(name, value) {
    this.options = { ...this.options, [name]: value };
    if (!value) delete this.options[name];
    this.onOptionsChange(this.options);
    this.redraw();
  }

  /** Show sentences below the drawing, skipping those that are false or empty. */
  showNotes(...sentences) {
    setText(this.note, [...new Set(sentences)].filter(Boolean).join(" "));
  }

  /** Let the body scroll, also by keyboard. */
  enableScrolling() {
    this.body.classList.add("scrolling");
    Object.assign(this.body, { tabIndex: 0, role: "group", ariaLabel: this.label });
  }

  destroy() {
    this.results = null;
    this.element.remove();
  }
}

export const variableChoices = variables => variables.map(name => [name, limitText(name)]);

export function describeLimit(shownCount, totalCount, pluralNoun) {
  return shownCount < totalCount
    ? `Showing ${formatNumber(shownCount)} of ${formatNumber(totalCount)} ${pluralNoun}.`
    : "";
}

/** Render a result of `nameRows`, as a link if it names a resource. */
export function renderName({ name, iri }) {
  const element = iri
    ? el("a", { class: "name resource", href: resourceHref(iri), title: `${name}\n${iri}` })
    : el("span", { class: "name", title: name });
  return setCuttableText(element, name);
}
