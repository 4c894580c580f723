// The answer to "Why no rows?": the findings with their fixes, and then the counts.

import { button, el, renderSparql, toolRow } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { renderTable } from "../ui/table.js";
import { MAX_COUNT } from "./probe.js";

/** Render the result of `diagnose`. `runText(sparql)` applies a fix, and `footer` is the last element. */
export function renderDiagnosis({ findings, steps, isTruncated, problem }, runText, footer) {
  return el(
    "div",
    { class: "diagnosis" },
    ...findings.map((finding, index) => renderFinding(finding, index === 0, runText)),
    problem ? el("p", { class: "notice warning" }, `Some checks failed: ${problem}`) : null,
    steps.length > 0 && renderSteps(steps),
    isTruncated && el("p", { class: "notice" }, `Only the first ${steps.length} parts of the query were checked.`),
    footer,
  );
}

function renderFinding({ title, text, fixes = [] }, isFirst, runText) {
  const buttons = fixes
    .filter(Boolean)
    .map(({ label, sparql }, index) =>
      button(label, () => runText(sparql), { class: isFirst && index === 0 && "primary" }),
    );
  return el(
    "div",
    { class: "finding" },
    el("h3", { tabindex: -1 }, title),
    el("p", {}, text),
    buttons.length > 0 && toolRow(...buttons),
  );
}

function renderSteps(steps) {
  const firstEmptyStep = steps.find(step => step.rowsLeft === 0);
  const renderRow = step =>
    el(
      "tr",
      {},
      el("td", {}, el("code", {}, ...renderSparql(step.label))),
      renderCount(step.matches, step.matches === 0),
      renderCount(step.rowsLeft, step === firstEmptyStep),
    );
  const headings = [
    "Pattern",
    ["Matches", { class: "number", title: "Matches of this pattern by itself" }],
    ["Rows left", { class: "number", title: "Rows of this pattern together with those above it" }],
  ];
  return renderTable("Matches of each pattern", headings, steps.map(renderRow));
}

function renderCount(count, isReason) {
  if (count == null) return el("td", { class: "number muted" }, count === null ? "Unknown" : "");
  return el(
    "td",
    { class: isReason ? "number reason" : "number" },
    count > MAX_COUNT ? `${formatNumber(MAX_COUNT)}+` : formatNumber(count),
  );
}
