// The dialog that shows why the broker infers a triple.
//
// No subscription can follow a proof: a shorter route, a new member of a total, or a triple that a rule negates can
// each change it while all its triples stay. So the dialog asks again, with one request at a time, and pauses longer
// after a slow response.

import { explainTriple } from "../api/broker.js";
import { renderTerm } from "../rdf/term_view.js";
import { serializeTerm } from "../rdf/terms.js";
import { showDialog } from "../ui/dialog.js";
import { arrangeChildren, el, setText, statusLine } from "../ui/dom.js";
import { formatTime } from "../ui/format.js";
import { Poller } from "../ui/poller.js";

const NOTES_BY_STATUS = { asserted: "This triple is asserted now.", missing: "This triple no longer follows." };
const CUT_NOTE = "This proof is too long, and only a part of it is shown.";
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [1000, 60_000];
const PAUSE_FACTOR = 10; // times the duration of a request, which limits the load on the broker
const TIMEOUT_MS = 90_000; // a connection can die without closing

/** Dialog with the present proof of a triple. It opens when it is created. */
export class ProofDialog {
  /** @param terms The triple's three terms. `graph` is the IRI of its graph, unless that is the default one. */
  constructor(terms, graph) {
    this.triple = terms.map(serializeTerm).join(" ");
    this.graph = graph;
    this.status = statusLine();
    this.itemsByKey = new Map();
    this.list = el("ol", { class: "proof" });
    this.lastProofTitle = el("summary");
    this.lastProof = el("details", { class: "last-proof" }, this.lastProofTitle);
    this.body = el("div");
    const subject = el("p", { class: "proof-subject" }, ...renderTokens(terms));
    const dialog = showDialog("Why this is inferred", subject, this.status.element, this.body);
    this.poller = new Poller(signal => this.refresh(signal), MIN_PAUSE_MS);
    dialog.addEventListener("close", () => this.poller.stop());
    this.status.show("Finding the proof…");
    this.poller.start();
  }

  async refresh(signal) {
    const startedAt = performance.now();
    try {
      const requestSignal = AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]);
      const proof = await explainTriple(this.triple, this.graph, requestSignal);
      this.showNote(proof.cut ? CUT_NOTE : (NOTES_BY_STATUS[proof.status] ?? ""), proof.status === "missing");
      if (proof.steps.length > 0) this.showSteps(proof.steps);
      else this.foldLastProof();
    } catch (error) {
      this.showNote(`The proof could not be checked: ${error.message}`, true);
      this.foldLastProof();
    }
    const pauseMs = PAUSE_FACTOR * (performance.now() - startedAt);
    this.poller.intervalMs = Math.min(Math.max(pauseMs, MIN_PAUSE_MS), MAX_PAUSE_MS);
  }

  /** Show a note, unless it is there already and a screen reader would repeat it. */
  showNote(text, isError) {
    if (text !== this.status.element.textContent) this.status.show(text, isError);
  }

  /** Show a proof. An unchanged step keeps its element, and with that the focus and the selection. */
  showSteps(steps) {
    const entries = steps.map(step => {
      const key = JSON.stringify([step, step.from.map(premise => premise.step > steps.length)]);
      return [key, this.itemsByKey.get(key) ?? renderStep(step, steps.length)];
    });
    this.itemsByKey = new Map(entries);
    arrangeChildren(this.list, [...this.itemsByKey.values()]);
    arrangeChildren(this.body, [this.list]);
    setText(this.lastProofTitle, `The last proof, which held at ${formatTime(Date.now())}`);
  }

  /** Put away a proof that may no longer hold. It stays at hand, because it shows what the triple has depended on. */
  foldLastProof() {
    if (this.list.parentNode !== this.body) return;
    this.lastProof.open = false;
    this.lastProof.append(this.list);
    this.body.append(this.lastProof);
  }
}

function renderStep({ triple, rule, from, present, absent, cut }, stepCount) {
  const describeOrigin = step => (step > stepCount ? "inferred" : step ? `step ${step}` : "asserted");
  const reasons = [
    ...from.map(({ triple, step }) => [...renderTriple(triple), renderNote(describeOrigin(step))]),
    ...(cut ? [["and more triples of a path or a total"]] : []),
    ...present.map(pattern => ["a match for ", ...renderTokens(pattern)]),
    ...absent.map(pattern => ["no match for ", ...renderTokens(pattern)]),
  ];
  const items = reasons.map(content => el("li", {}, ...content));
  return el("li", {}, el("strong", {}, ...renderTriple(triple)), renderNote(rule), el("ul", {}, ...items));
}

const renderTriple = ({ subject, predicate, object, graph }) =>
  renderTokens([subject, predicate, object, ...(graph ? ["in", graph] : [])]);

const renderTokens = tokens => tokens.flatMap(token => [typeof token === "string" ? token : renderTerm(token), " "]);

const renderNote = text => el("span", { class: "proof-note" }, `(${text})`);
