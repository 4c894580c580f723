// The text of each trigger, and its latest runs.

import { renderTerm } from "../rdf/term_view.js";
import { serializeTerm } from "../rdf/terms.js";
import { emptyState } from "../ui/controls.js";
import { arrangeChildren, el, pluralize, renderSparql, setText, toolRow } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { badge, renderTime } from "./figures.js";
import { renderState } from "./integration_table.js";
import { setContent } from "./polled_table.js";

const DEFAULT_GRAPH = "urn:x-arq:DefaultGraphNode"; // as the broker names it in lists of quads

/** Create the panel. Its `reveal(name)` scrolls to a trigger as soon as that is shown. */
export function createTriggersPanel() {
  let cardsByName = new Map();
  let nameToReveal = null;
  const list = el("div", { class: "stack" });
  const placeholder = el(
    "div",
    { class: "card", hidden: true },
    emptyState(
      "Activity",
      "No triggers",
      "A trigger applies an update whenever its WHERE clause has a new solution. Add a [triggers.NAME] to the broker’s settings.",
    ),
  );
  return {
    id: "triggers",
    title: "Triggers",
    element: el("div", {}, list, placeholder),
    reveal(name) {
      nameToReveal = name;
    },
    show({ triggers, health }) {
      if (!triggers) return;
      const previous = cardsByName;
      cardsByName = new Map(triggers.map(({ name }) => [name, previous.get(name) ?? new TriggerCard(name)]));
      const elements = [...cardsByName.values()].map(({ element }) => element);
      arrangeChildren(list, elements);
      for (const trigger of triggers) cardsByName.get(trigger.name).show(trigger, health.triggers?.of[trigger.name]);
      placeholder.hidden = triggers.length > 0;
      cardsByName.get(nameToReveal)?.element.focus();
      nameToReveal = null;
    },
  };
}

/** Section with one trigger. */
class TriggerCard {
  constructor(name) {
    this.state = el("span", { class: "tools" });
    this.counts = el("span", { class: "muted" });
    this.text = el("pre", { tabindex: 0 });
    this.note = el("p", { class: "muted" });
    this.runs = el("ol", { class: "trigger-runs", tabindex: 0, "aria-label": "Latest runs" });
    this.runsByKey = new Map();
    this.element = el(
      "section",
      { class: "card trigger", tabindex: -1, "aria-label": `Trigger ${name}` },
      toolRow(el("h3", {}, name), this.state, el("span", { class: "spacer" }), this.counts),
      el(
        "div",
        { class: "columns" },
        el("div", {}, el("h4", {}, "Update"), this.text),
        el("div", {}, el("h4", {}, "Latest runs"), this.note, this.runs),
      ),
    );
  }

  /** Show an entry of /triggers, and the trigger's entry in /health if there is one. */
  show({ update, runs }, health) {
    if (this.text.textContent !== update.trim()) this.text.replaceChildren(...renderSparql(update.trim()));
    if (health) {
      setContent(this.state, renderState(health));
      setText(this.counts, `${pluralize(health.runs, "run")}, ${pluralize(health.failures, "failure")}`);
    }
    const previous = this.runsByKey;
    this.runsByKey = new Map(
      (runs ?? []).map(run => {
        const key = JSON.stringify(run);
        return [key, previous.get(key) ?? renderRun(run)];
      }),
    );
    arrangeChildren(this.runs, [...this.runsByKey.values()]);
    this.runs.hidden = this.runsByKey.size === 0;
    this.note.hidden = !this.runs.hidden;
    setText(
      this.note,
      runs ? "None since this broker started." : "Only clients that may read all graphs see the runs.",
    );
  }
}

function renderRun({ time, solutions, added, removed, error, attempts }) {
  const changes = [
    ...removed.quads.map(quad => ({ ...quad, sign: "−", meaning: "Removed" })),
    ...added.quads.map(quad => ({ ...quad, sign: "+", meaning: "Added" })),
  ];
  const omittedCount = added.count + removed.count - changes.length;
  return el(
    "li",
    {},
    toolRow(
      renderTime(time),
      added.count > 0 && badge(`${formatNumber(added.count)} added`, "success"),
      removed.count > 0 && badge(`${formatNumber(removed.count)} removed`, "warning"),
      added.count + removed.count === 0 &&
        (error
          ? badge(attempts > 1 ? `Failed ${formatNumber(attempts)} times` : "Failed", "error")
          : badge("No change")),
      solutions > 1 && el("small", {}, `for ${pluralize(solutions, "solution")}`),
    ),
    error && el("p", {}, error),
    ...changes.sort(compareChanges).map(renderChange),
    omittedCount > 0 && el("small", {}, `${formatNumber(omittedCount)} not shown`),
  );
}

/** Order changes by subject and predicate. Sorting is stable, so an old value stays before its replacement. */
function compareChanges(a, b) {
  const compare = part => serializeTerm(a[part]).localeCompare(serializeTerm(b[part]), "en", { numeric: true });
  return compare("subject") || compare("predicate");
}

function renderChange({ sign, meaning, subject, predicate, object, graph }) {
  const renderShort = term =>
    term.type === "bnode" ? el("span", { title: `_:${term.value}` }, "blank node") : renderTerm(term);
  return el(
    "div",
    { class: "quad" },
    el("span", { role: "img", "aria-label": meaning }, sign),
    ...[subject, predicate].map(term => el("span", {}, renderShort(term))),
    el("span", {}, renderShort(object), graph.value !== DEFAULT_GRAPH && el("small", {}, " in ", renderShort(graph))),
  );
}
