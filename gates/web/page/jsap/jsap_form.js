// The form for one update or query of an application profile. The broker binds its values, as the commands would.

import { bindProfileOperation } from "../api/broker.js";
import { QueryResults } from "../results/query_results.js";
import { createProblemNotice, createStateBadge } from "../results/results_status.js";
import { ResultsView } from "../results/results_view.js";
import { toggleSwitch } from "../ui/controls.js";
import { el, handleSubmit, preventOverlap, statusLine, toolRow } from "../ui/dom.js";
import { icon, iconButton } from "../ui/icons.js";
import { restoreLineEnds } from "../ui/line_ends.js";
import { CANCELED_MESSAGE, confirmRemovals } from "../update/removal_dialog.js";
import { sendRepeatableUpdate } from "../update/repeatable_update.js";
import { createRefusalList } from "../validation/refusal.js";

/**
 * Create the card with the form of an update.
 *
 * @param profile Has the `files`, the saved `values` of all forms by key, and `saveValues(key, values)`.
 */
export function createUpdateCard(entry, profile) {
  const sendButton = el("button", { class: "primary" }, icon("Play"), "Send");
  const form = createForm(entry, profile, [sendButton], async ({ sparql, graphs }, status) => {
    if (!(await confirmRemovals(sparql, { graphs, allowsReplacement: true }))) return status.show(CANCELED_MESSAGE);
    status.show("Sending…");
    status.show((await sendRepeatableUpdate(sparql, graphs)).message);
  });
  form.classList.add("card");
  return form;
}

/** Create the card with the form and the results of a query. Return { element, suspend(), resume(), destroy() }. */
export function createQueryCard(entry, profile) {
  const results = new QueryResults();
  const resultsView = new ResultsView(results, `Results of ${entry.name}`);
  const liveSwitch = toggleSwitch("Live", isOn => (isOn ? form.requestSubmit() : results.stop()), {
    title: "Keep the results up to date",
  });
  const stop = () => {
    results.stop();
    liveSwitch.input.checked = false;
  };
  let lastQuery = null;
  let isShown = true;
  let isSuspended = false;
  const controls = [
    el("button", { class: "primary" }, icon("Play"), "Run"),
    liveSwitch.element,
    createStateBadge(results),
  ];
  const form = createForm(entry, profile, controls, (query, status) => {
    status.show("");
    lastQuery = query;
    const isLive = liveSwitch.input.checked;
    isSuspended = isLive && !isShown; // the user has left while the broker was binding the values
    if (!isSuspended) results.run(query.sparql, { isLive, graphs: query.graphs });
  });
  // If no subscription comes about, the earlier one must end, because its rows are not those of the form's values.
  for (const type of ["invalid", "refused"]) form.addEventListener(type, stop, true);
  results.addEventListener("rejected", stop);
  const introduction = el("p", { class: "muted" }, "Run the query to see its results here.");
  results.addEventListener("state", () => {
    introduction.hidden = true;
    if (["stopped", "failed"].includes(results.state)) liveSwitch.input.checked = false;
  });
  return {
    element: el(
      "div",
      { class: "card jsap-query" },
      form,
      el("section", { "aria-label": titleOf(entry) }, introduction, createProblemNotice(results), resultsView.element),
    ),
    suspend() {
      isShown = false;
      if (!results.isLive) return;
      isSuspended = true;
      results.stop();
    },
    resume() {
      isShown = true;
      if (!isSuspended) return;
      isSuspended = false;
      liveSwitch.input.checked = true;
      results.run(lastQuery.sparql, { isLive: true, graphs: lastQuery.graphs });
    },
    destroy() {
      isShown = false;
      results.stop();
      resultsView.display.destroy();
    },
  };
}

/** Create a form that calls `onSubmit({ sparql, graphs }, status)` with its values bound. An error emits "refused". */
function createForm(entry, profile, controls, onSubmit) {
  const status = statusLine(`status-${entry.kind}-${entry.name}`);
  const refusal = createRefusalList(status);
  const savedValues = profile.values[storageKeyOf(entry)];
  const fields = entry.bindings.map(binding => createField(entry, binding, savedValues?.[binding.variable]));
  const readValues = () => Object.fromEntries(fields.map(({ variable, readTexts }) => [variable, readTexts()]));
  const submitOnce = preventOverlap(controls[0], async () => {
    refusal.clear();
    status.show("Checking…");
    try {
      const { kind, name } = entry;
      await onSubmit(await bindProfileOperation(profile.files, { kind, name, values: readValues() }), status);
    } catch (error) {
      refusal.showError(error);
      controls[0].form.dispatchEvent(new Event("refused"));
    }
  });
  return el(
    "form",
    {
      "aria-label": titleOf(entry),
      on: { ...handleSubmit(submitOnce), input: () => profile.saveValues(storageKeyOf(entry), readValues()) },
    },
    el("h4", {}, entry.name),
    ...fields.map(field => field.element),
    el("details", {}, el("summary", {}, "SPARQL"), el("pre", { tabindex: 0 }, entry.sparql)),
    toolRow(...controls, status.element),
    refusal.element,
  );
}

const titleOf = entry => `${entry.kind === "update" ? "Update" : "Query"} ${entry.name}`;
const storageKeyOf = entry => `${entry.kind} ${entry.name}`;

/** Create the field for a forced binding. If it takes a list, the user can add further values. */
function createField(entry, binding, savedTexts) {
  const { variable } = binding;
  const id = `${entry.kind}-${entry.name}-${variable}`;
  const inputs = [];
  const firstTexts = new WeakMap(); // input -> text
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
        : binding.takes_list && iconButton("Plus", `${variable}: add a value`, () => addInput("").focus()),
    );
    inputs.push(input);
    firstTexts.set(input, value);
    inputList.append(row);
    return input;
  };
  for (const value of savedTexts ?? binding.defaults) addInput(value);
  // A field that was only forgotten must not store an empty text.
  const emptySwitch = toggleSwitch("May be empty", isOn => inputs[0].toggleAttribute("required", !isOn));
  const element = el(
    "div",
    { class: "field" },
    el("label", { for: id }, variable),
    el("small", {}, describeType(binding)),
    inputList,
    binding.is_required && binding.takes_empty_text && emptySwitch.element,
  );
  const readTexts = () => inputs.map(input => restoreLineEnds(firstTexts.get(input), input.value));
  return { variable, readTexts, element };
}

function describeType({ type, datatype, language, has_typed_default: hasTypedDefault }) {
  if (hasTypedDefault && !datatype) return "no datatype: a changed value is a string";
  return [type === "uri" ? "IRI" : (datatype ?? type), language].filter(Boolean).join(", ");
}

// An input of the type "number" would blank a default that it cannot read, and can take the keys 20,5 for 205.
function createInput(binding, attributes, value) {
  const common = { required: binding.is_required, autocomplete: "off", ...attributes };
  return /[\r\n]/.test(value) ? el("textarea", { ...common, rows: 3 }, value) : el("input", { ...common, value });
}
