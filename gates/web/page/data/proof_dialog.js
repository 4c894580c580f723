// The dialog that shows why the broker infers a triple.

import { explainTriple } from "../api/broker.js";
import { renderTerm } from "../rdf/term_view.js";
import { serializeTerm } from "../rdf/terms.js";
import { showDialog } from "../ui/dialog.js";
import { el, statusLine } from "../ui/dom.js";

const NOTES_BY_STATUS = { asserted: "This triple is asserted now.", missing: "This triple no longer follows." };
const CUT_NOTE = "This proof is too long, and only a part of it is shown.";

/** Show the proof of a triple, which is three terms. `graph` is the IRI of its graph, unless that is the default one. */
export async function showProof(terms, graph) {
  const status = statusLine();
  const list = el("ol", { class: "proof" });
  const dialog = showDialog("Why this is inferred", status.element, list);
  const controller = new AbortController();
  dialog.addEventListener("close", () => controller.abort());
  status.show("Finding the proof…");
  try {
    const proof = await explainTriple(terms.map(serializeTerm).join(" "), graph, controller.signal);
    status.show(proof.cut ? CUT_NOTE : (NOTES_BY_STATUS[proof.status] ?? ""));
    list.append(...proof.steps.map(step => renderStep(step, proof.steps.length)));
  } catch (error) {
    status.show(error.message, true);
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
