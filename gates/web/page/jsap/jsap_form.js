// The form for one update or query of an application profile.

import { sendUpdate } from "../api/broker.js";
import { QueryResults } from "../results/query_results.js";
import { createProblemNotice, createStateBadge } from "../results/results_status.js";
import { ResultsView } from "../results/results_view.js";
import { toggleSwitch } from "../ui/controls.js";
import { el, preventOverlap, statusLine } from "../ui/dom.js";
import { icon, iconButton } from "../ui/icons.js";
import { loadValue, saveValue } from "../ui/storage.js";
import { CANCELED_MESSAGE, confirmRemovals } from "../update/removal_dialog.js";
import { createRefusalList } from "../validation/refusal.js";
import { bindVariables, buildPrologue, serializeTerm } from "./forced_bindings.js";
import { bindValueLists } from "./value_lists.js";

const NUMERIC_DATATYPES = new Set(["integer", "int", "long", "decimal", "double", "float"]);

/** Create the card with the form of an update. */
export function createUpdateCard(entry, namespaces) {
  const sendButton = el("button", { class: "primary" }, icon("Play"), "Send");
  const form = createForm(
    entry,
    namespaces,
    [sendButton],
    preventOverlap(sendButton, async (sparql, status) => {
      status.show("Sending…");
      const isConfirmed = await confirmRemovals(sparql, { graphs: entry.graphs, allowsReplacement: true });
      status.show(isConfirmed ? (await sendUpdate(sparql, entry.graphs)).message : CANCELED_MESSAGE);
    }),
  );
  form.classList.add("card");
  return form;
}

/** Create the card with the form and the results of a query. Return { element, suspend(), resume(), destroy() }. */
export function createQueryCard(entry, namespaces) {
  const results = new QueryResults();
  const resultsView = new ResultsView(results, `Results of ${entry.name}`);
  const liveSwitch = toggleSwitch("Live", isOn => (isOn ? form.requestSubmit() : results.stop()), {
    title: "Keep the results up to date",
  });
  let lastRunSparql = null;
  let isSuspended = false;
  const controls = [
    el("button", { class: "primary" }, icon("Play"), "Run"),
    liveSwitch.element,
    createStateBadge(results),
  ];
  const form = createForm(entry, namespaces, controls, (sparql, status) => {
    status.show("");
    lastRunSparql = sparql;
    results.run(sparql, { isLive: liveSwitch.input.checked, graphs: entry.graphs });
  });
  const introduction = el("p", { class: "muted" }, "Run the query to see its results here.");
  results.addEventListener("state", () => {
    introduction.hidden = true;
    if (results.state === "stopped") liveSwitch.input.checked = false;
  });
  return {
    element: el(
      "div",
      { class: "card jsap-query" },
      form,
      el("section", { "aria-label": titleOf(entry) }, introduction, createProblemNotice(results), resultsView.element),
    ),
    suspend() {
      if (!results.isLive) return;
      isSuspended = true;
      results.stop();
    },
    resume() {
      if (!isSuspended) return;
      isSuspended = false;
      liveSwitch.input.checked = true;
      results.run(lastRunSparql, { isLive: true, graphs: entry.graphs });
    },
    destroy() {
      results.stop();
      resultsView.display.destroy();
    },
  };
}

/** Create a form that calls `onSubmit(sparql, status)` with its values bound, and shows any error. */
function createForm(entry, namespaces, controls, onSubmit) {
  const status = statusLine(`status-${entry.kind}-${entry.name}`);
  const refusal = createRefusalList(status);
  const fields = entry.forcedBindings.map(binding => createField(entry, binding));
  const submit = async event => {
    event.preventDefault();
    refusal.clear();
    try {
      await onSubmit(buildSparql(entry, namespaces, fields), status);
    } catch (error) {
      refusal.showError(error);
    }
  };
  return el(
    "form",
    { "aria-label": titleOf(entry), on: { submit, input: () => saveFieldValues(entry, fields) } },
    el("h4", {}, entry.name),
    ...fields.map(field => field.element),
    el("details", {}, el("summary", {}, "SPARQL"), el("pre", { tabindex: 0 }, entry.sparql)),
    el("div", { class: "tools" }, ...controls, status.element),
    refusal.element,
  );
}

const titleOf = entry => `${entry.kind === "update" ? "Update" : "Query"} ${entry.name}`;
const storageKeyOf = entry => `${entry.kind} ${entry.name}`;

/** Save a form's values, so that they survive a reload. */
function saveFieldValues(entry, fields) {
  const values = Object.fromEntries(
    fields.map(({ binding, inputs }) => [binding.variable, inputs.map(input => input.value)]),
  );
  saveValue("values", { ...loadValue("values"), [storageKeyOf(entry)]: values });
}

/** Create the field for a forced binding. In a query, the user can add further values. */
function createField(entry, binding) {
  const { variable } = binding;
  const id = `${entry.kind}-${entry.name}-${variable}`;
  const inputs = [];
  const inputList = el("div", { class: "values" });
  const addInput = value => {
    const input = createInput(
      binding,
      inputs.length ? { "aria-label": `${variable}, additional value` } : { id },
      value,
    );
    const remove = () => {
      inputs.splice(inputs.indexOf(input), 1);
      row.remove();
      inputs[0].focus();
      inputList.dispatchEvent(new Event("input", { bubbles: true }));
    };
    const row = el(
      "div",
      { class: "value" },
      input,
      inputs.length
        ? iconButton("X", `${variable}: remove this value`, remove)
        : entry.kind === "query" && iconButton("Plus", `${variable}: add a value`, () => addInput("").focus()),
    );
    inputs.push(input);
    inputList.append(row);
    return input;
  };
  for (const value of loadValue("values")?.[storageKeyOf(entry)]?.[variable] ?? binding.defaults) addInput(value);
  const hint = [binding.type === "uri" ? "IRI" : (binding.datatype ?? binding.type), binding.language]
    .filter(Boolean)
    .join(", ");
  const element = el("div", { class: "field" }, el("label", { for: id }, variable), el("small", {}, hint), inputList);
  return { binding, inputs, element };
}

function createInput(binding, attributes, value) {
  const isNumeric = NUMERIC_DATATYPES.has(binding.datatype?.split(/[:#]/).at(-1));
  return el("input", {
    type: isNumeric ? "number" : "text",
    step: isNumeric ? "any" : null,
    value,
    required: binding.isRequired,
    autocomplete: "off",
    ...attributes,
  });
}

/** Build an entry's SPARQL with the values of its fields and the declarations of the profile's prefixes. */
function buildSparql(entry, namespaces, fields) {
  const singleTerms = new Map();
  const termLists = new Map();
  for (const { binding, inputs } of fields) {
    const terms = inputs.map(({ value }) => {
      if (binding.isRequired && value === "" && binding.type !== "literal")
        throw new Error(`${binding.variable} needs a value`);
      return serializeTerm(value, binding, namespaces);
    });
    if (terms.length > 1) termLists.set(binding.variable, terms);
    else singleTerms.set(binding.variable, terms[0]);
  }
  return buildPrologue(entry.sparql, namespaces) + bindVariables(bindValueLists(entry.sparql, termLists), singleTerms);
}
