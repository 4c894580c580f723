// The search for the reason why a query has no rows.
//
// The broker divides the query into steps. Each triple pattern is counted alone, and each step together with those
// before it. A pattern without matches is a sufficient reason. Otherwise the reason is the first step that leaves no rows.
// A misspelled name need not show in any count, so each IRI of the query is also looked up by itself.

import { explainPatterns } from "../api/broker.js";
import { explainMissingName, findMissingNames } from "./near_names.js";
import {
  MAX_EXAMPLES,
  checkDirection,
  checkInference,
  checkJoinedLiteral,
  explainEmptyPattern,
} from "./pattern_checks.js";
import { Probe, inGraphOf } from "./probe.js";
import { listTerms } from "./query_text.js";

const MAX_EXPLAINED_PATTERNS = 5;
const MAX_EXPLAINED_NAMES = 5;
const MAX_DESCRIBED_VARIABLES = 4;

/**
 * Diagnose a query. Return { findings, steps, isTruncated, problem }, with at least one finding.
 *
 * Each step has the count `rowsLeft`, and a triple pattern also has `matches`. A count is null if it is unknown.
 */
export async function diagnose(sparql, signal) {
  const outline = await explainPatterns(sparql, signal);
  const probe = new Probe(sparql, outline, signal);
  const missingNames = await findMissingNames(probe);
  const steps = [];
  for (const step of outline.steps) {
    const matches = step.kind === "triple" ? await probe.count(inGraphOf(step)) : undefined;
    const rowsLeft = matches === 0 || steps.at(-1)?.rowsLeft === 0 ? 0 : await probe.count(step.so_far);
    steps.push({ ...step, matches, rowsLeft });
  }
  const findings = await findReasons(probe, steps, missingNames);
  return { findings, steps, isTruncated: outline.truncated, problem: probe.problem };
}

/** Return the findings, with the likeliest reasons first. */
async function findReasons(probe, steps, missingNames) {
  const { emptyPatterns, lossFinding } = await locateLoss(probe, steps);
  const findings = [];
  for (const step of emptyPatterns.slice(0, MAX_EXPLAINED_PATTERNS))
    findings.push(await explainEmptyPattern(probe, step, missingNames));
  const isUnexplained = ({ text }) => ![...findings, lossFinding].some(finding => finding?.name === text);
  // If the WHERE clause has rows, an optional part can be what the template or HAVING lacks.
  const hasRows = steps.every(({ rowsLeft }) => rowsLeft !== 0);
  const sideFindings = [];
  for (const name of missingNames.filter(isUnexplained).slice(0, MAX_EXPLAINED_NAMES))
    (name.is_required || hasRows ? findings : sideFindings).push(await explainMissingName(probe, name));
  const allFindings = [...findings, lossFinding, ...sideFindings].filter(Boolean);
  return [...Map.groupBy(allFindings, ({ title }) => title).values()].map(([finding]) => finding);
}

/** Return the `emptyPatterns` that can cost rows. Unless they are a sufficient reason, also return a `lossFinding`. */
async function locateLoss(probe, steps) {
  const index = steps.findIndex(step => step.rowsLeft === 0);
  if (index < 0) {
    // HAVING can test a count of optional matches.
    const optionalSteps = probe.outline.modifiers.includes("HAVING") ? steps.filter(isOptional) : [];
    return {
      emptyPatterns: await findEmptyParts(probe, optionalSteps),
      lossFinding: explainRemainingRows(probe, steps),
    };
  }
  const [step, earlierSteps] = [steps[index], steps.slice(0, index)];
  const emptyPatterns = steps.filter(({ matches }) => matches === 0);
  if (step.kind !== "filter") emptyPatterns.push(...(await findEmptyParts(probe, [step])));
  if (emptyPatterns.length > 0) return { emptyPatterns };
  // A filter fails if a pattern in its EXISTS has no matches, or one that should give a value to one of its variables.
  const suspects = step.kind === "filter" ? [step, ...findOptionalSources(step, earlierSteps)] : [];
  return {
    emptyPatterns: await findEmptyParts(probe, suspects),
    lossFinding: await explainLastRows(probe, step, earlierSteps),
  };
}

const isOptional = step => ["optional", "bind"].includes(step?.kind);

/** Return the OPTIONAL and BIND steps that give a step's variables their values, also through other BIND steps. */
function findOptionalSources(step, earlierSteps) {
  const sources = new Set([step]);
  for (const { kind, variables } of sources) {
    if (kind !== "filter" && kind !== "bind") continue;
    for (const name of variables) sources.add(earlierSteps.find(other => other.variables.includes(name)) ?? step);
  }
  return [...sources].filter(isOptional);
}

/** Return the triple patterns inside some steps that have no matches by themselves. */
async function findEmptyParts(probe, steps) {
  const emptyPatterns = [];
  for (const part of steps.flatMap(({ alternatives }) => alternatives)) {
    if ((await probe.matches(inGraphOf(part))) === false) emptyPatterns.push(part);
  }
  return emptyPatterns;
}

/** Explain why a step removes the rows that the earlier steps have left. */
async function explainLastRows(probe, step, earlierSteps) {
  const { so_far: before = "", rowsLeft } = earlierSteps.at(-1) ?? {};
  if (rowsLeft === null)
    return {
      title: `No rows are left after ${step.label}`,
      text: "An earlier step, which could not be counted, may be the reason.",
    };
  if (step.kind === "filter") {
    return {
      title: "A FILTER removes the last rows",
      text: `No row passes ${step.label}. ${await describeValues(probe, "Before the filter", step.variables, before)}`,
    };
  }
  if (step.kind === "minus")
    return { title: "MINUS removes the last rows", text: `Every row also matches ${step.label}.` };
  const shared = step.variables.filter(name => earlierSteps.some(({ variables }) => variables.includes(name)));
  const earlierValues = await describeValues(probe, "In the earlier patterns", shared, before);
  if (step.kind !== "triple")
    return { title: "One part of the query leaves no rows", text: `No row matches ${step.label}. ${earlierValues}` };
  return (
    (await checkInference(probe, step, before)) ??
    (await checkJoinedLiteral(probe, step, before, shared)) ??
    (await checkDirection(probe, step, before)) ?? {
      title: "The patterns match separately, but not together",
      text: `The join with ${step.label} removes the last rows. ${earlierValues} ${await describeValues(probe, "In this pattern", shared, inGraphOf(step))}`,
    }
  );
}

async function describeValues(probe, place, variables, pattern) {
  const clauses = [];
  for (const name of variables.slice(0, MAX_DESCRIBED_VARIABLES)) {
    const values = await probe.values(name, pattern, MAX_EXAMPLES);
    if (values?.length) clauses.push(`?${name} has ${describeKind(values)} such as ${listTerms(probe.sparql, values)}`);
    else if (values) clauses.push(`?${name} never has a value`);
  }
  return clauses.length ? `${place}, ${clauses.join("; ")}.` : "";
}

/** Name the kinds of values that often make a comparison fail. */
function describeKind(terms) {
  if (terms.every(term => term["xml:lang"])) return "strings with a language tag,";
  const isNumericString = term => term.type === "literal" && !term.datatype && /^-?[\d.]+$/.test(term.value);
  return terms.every(isNumericString) ? "strings instead of numbers," : "values";
}

function explainRemainingRows({ outline, sparql }, steps) {
  if (outline.truncated || steps.at(-1)?.rowsLeft === null) {
    return { title: "The reason is unknown", text: "Not all parts of the query could be counted." };
  }
  if (outline.modifiers.length) {
    return {
      title: `${outline.modifiers.join(" or ")} leaves no rows`,
      text: "The rows are lost outside the WHERE clause.",
    };
  }
  return {
    title: "The query has matches now",
    text: "The data may have changed since it ran.",
    fixes: [{ label: "Run again", sparql }],
  };
}
