// The JSAP tab: a form for each update and query of an application profile. Requests always go to the broker that
// served this page, whichever host the profile names.

import { sendUpdate } from "../api/broker.js";
import { button, el, pluralize, preventOverlap, statusLine } from "../ui/dom.js";
import { bindVariables, buildPrologue, serializeTerm } from "./forced_bindings.js";
import { MAX_PROFILE_BYTES, parseProfile } from "./jsap.js";
import { QueryResults } from "../results/query_results.js";
import { createProblemNotice, createStateBadge } from "../results/results_status.js";
import { ResultsView } from "../results/results_view.js";
import { loadValue, saveValue } from "../ui/storage.js";
import { bindValueLists } from "./value_lists.js";

const NUMERIC_DATATYPES = new Set(["integer", "int", "long", "decimal", "double", "float"]);

export function createJsapView() {
  const status = statusLine("profile-status");
  const forms = el("div", { id: "forms" });
  const resultsContainer = el("div");
  const showProfile = ({ name, text }) => {
    const { updates, queries, namespaces } = parseProfile(text);
    for (const form of forms.children) form.dispatchEvent(new Event("dispose"));
    resultsContainer.replaceChildren();
    forms.replaceChildren(...[...updates, ...queries].map(entry => createForm(entry, namespaces, resultsContainer)));
    status.show(`${name}: ${pluralize(updates.length, "update")}, ${queries.length} ${queries.length === 1 ? "query" : "queries"}`);
  };
  const openProfile = async file => {
    if (!file) return;
    try {
      if (file.size > MAX_PROFILE_BYTES) throw new Error(`${file.name} is larger than ${MAX_PROFILE_BYTES} bytes`);
      const profileFile = { name: file.name, text: await file.text() };
      parseProfile(profileFile.text); // an invalid file must not clear the saved values
      if (loadValue("profile")?.text !== profileFile.text) saveValue("values", null); // they belong to another profile
      showProfile(profileFile);
      saveValue("profile", profileFile);
    } catch (error) {
      status.show(error.message, true);
    }
  };
  const fileInput = el("input", { id: "jsap-file", type: "file", accept: ".jsap,.json,application/json", on: {
    change: () => openProfile(fileInput.files[0]),
  } });
  const dropZone = el("div", { class: "drop" },
    el("label", { for: "jsap-file" }, "Profile (.jsap): choose a file, or drop it here "), fileInput);
  if (loadValue("profile")) {
    try {
      showProfile(loadValue("profile"));
    } catch { /* it was saved by another version of the page */ }
  }
  const element = el("div", {}, el("h2", {}, "JSAP"), dropZone, status.element, forms, resultsContainer);
  return { id: "jsap", title: "JSAP", icon: "FileJson", element, openProfile };
}

/** Create the form for one update or query of a profile. */
function createForm(entry, namespaces, resultsContainer) {
  const status = statusLine(`status-${entry.kind}-${entry.name}`);
  const fields = entry.forcedBindings.map(binding => createField(entry, binding));
  const title = `${entry.kind === "update" ? "Update" : "Query"} ${entry.name}`;
  const form = el("form", { class: "card", "aria-label": title, on: { input: () => saveFieldValues(entry, fields) } },
    el("h3", {}, title), ...fields.map(field => field.element),
    el("details", {}, el("summary", {}, "SPARQL"), el("pre", { tabindex: 0 }, entry.sparql)));
  // Create a listener that passes the bound SPARQL to `action`, and shows the returned message or the error.
  const withBoundSparql = action => async event => {
    event?.preventDefault();
    try {
      status.show(await action(buildSparql(entry, namespaces, fields)) ?? "");
    } catch (error) {
      status.show(error.message, true);
    }
  };
  const submitButton = el("button", { class: "primary" }, entry.kind === "update" ? "Send" : "Run");
  if (entry.kind === "update") {
    const send = preventOverlap(submitButton, withBoundSparql(async sparql => (await sendUpdate(sparql, entry.graphs)).message));
    form.addEventListener("submit", event => {
      event.preventDefault();
      send();
    });
    form.append(el("div", { class: "tools" }, submitButton, status.element));
    return form;
  }
  // Each query has its own results, so that several subscriptions can run side by side.
  const results = new QueryResults();
  const section = el("section", { class: "jsap-results", "aria-label": title }, el("h3", {}, title),
    el("div", { class: "tools" }, button("Stop", () => results.stop()), createStateBadge(results)), createProblemNotice(results),
    new ResultsView(results, `Results of ${entry.name}`).element);
  const showResults = start => withBoundSparql(sparql => {
    if (!section.isConnected) resultsContainer.append(section);
    start(sparql);
    section.scrollIntoView({ block: "nearest" });
  });
  form.addEventListener("dispose", () => results.stop());
  form.addEventListener("submit", showResults(sparql => results.run(sparql, { graphs: entry.graphs })));
  const subscribeButton = button("Subscribe", showResults(sparql => results.run(sparql, { isLive: true, graphs: entry.graphs })));
  form.append(el("div", { class: "tools" }, submitButton, subscribeButton, status.element));
  return form;
}

const storageKeyOf = entry => `${entry.kind} ${entry.name}`;

/** Save a form's values, so that they survive a reload. */
function saveFieldValues(entry, fields) {
  const values = Object.fromEntries(fields.map(({ binding, inputs }) => [binding.variable, inputs.map(input => input.value)]));
  saveValue("values", { ...loadValue("values"), [storageKeyOf(entry)]: values });
}

/** Create the field for a forced binding. In a query, the user can add further values. */
function createField(entry, binding) {
  const { variable } = binding;
  const id = `${entry.kind}-${entry.name}-${variable}`;
  const inputs = [];
  const inputList = el("div", { class: "values" });
  const addInput = value => {
    const input = createInput(binding, inputs.length ? { "aria-label": `${variable}, additional value` } : { id }, value);
    const removableRow = inputs.length && el("div", { class: "value" }, input, button("\u2212", () => {
      inputs.splice(inputs.indexOf(input), 1);
      removableRow.remove();
    }, { class: "quiet", "aria-label": `${variable}: remove this value` }));
    inputs.push(input);
    inputList.append(removableRow || input);
    return input;
  };
  for (const value of loadValue("values")?.[storageKeyOf(entry)]?.[variable] ?? binding.defaults) addInput(value);
  const addButton = entry.kind === "query"
    && button("+", () => addInput("").focus(), { class: "quiet", "aria-label": `${variable}: add a value` });
  const hint = [binding.type === "uri" ? "IRI" : binding.datatype ?? binding.type, binding.language].filter(Boolean).join(", ");
  const element = el("div", { class: "field" },
    el("label", { for: id }, variable), inputList, el("small", {}, hint, addButton && " ", addButton));
  return { binding, inputs, element };
}

function createInput(binding, attributes, value) {
  const isNumeric = NUMERIC_DATATYPES.has(binding.datatype?.split(/[:#]/).at(-1));
  return el("input", {
    type: isNumeric ? "number" : "text", step: isNumeric ? "any" : null, value, required: binding.isRequired,
    autocomplete: "off", ...attributes,
  });
}

/** Build an entry's SPARQL with the values of its fields and the declarations of the profile's prefixes. */
function buildSparql(entry, namespaces, fields) {
  const singleTerms = new Map();
  const termLists = new Map();
  for (const { binding, inputs } of fields) {
    const terms = inputs.map(({ value }) => {
      if (binding.isRequired && value === "" && binding.type !== "literal") throw new Error(`${binding.variable} needs a value`);
      return serializeTerm(value, binding, namespaces);
    });
    if (terms.length > 1) termLists.set(binding.variable, terms);
    else singleTerms.set(binding.variable, terms[0]);
  }
  return buildPrologue(entry.sparql, namespaces) + bindVariables(bindValueLists(entry.sparql, termLists), singleTerms);
}
