// One query in the Query view: its editor, and the results of the last run. The text may have been edited since.

import { pinToDashboard } from "../dashboards/pin_dialog.js";
import { createEditor } from "../editor/editor.js";
import { errorRanges } from "../editor/syntax_errors.js";
import { clearLabelCache } from "../rdf/labels.js";
import { QueryResults } from "../results/query_results.js";
import { createEvaluationBadge, createProblemNotice, createStateBadge } from "../results/results_status.js";
import { ResultsView } from "../results/results_view.js";
import { copyLink } from "../ui/clipboard.js";
import { emptyState, toggleSwitch } from "../ui/controls.js";
import { el } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import { createFilterChips } from "./filter_chips.js";
import { createFilterButton } from "./filter_dialog.js";
import { createNoRowsPlaceholder } from "./no_rows.js";
import { showNotifyDialog } from "./notify_dialog.js";
import { queryParameters } from "./query_route.js";
import { queryTitle } from "./query_title.js";
import { ResultAlerts } from "./result_alerts.js";

/** Editor, toolbar and results of one query. */
export class QueryPanel {
  /**
   * @param callbacks `onChange()` is called when `savedState` or the count of unseen changes may have changed,
   *   `onRouteChange()` when `routeParameters` changes, and `onReveal()` when the user clicks a desktop notification.
   */
  constructor(id, text, { onChange, onRouteChange, onReveal }) {
    this.id = id;
    this.onChange = onChange;
    this.lastRunSparql = null;
    this.results = new QueryResults();
    this.editor = createEditor({
      id: `${id}-text`,
      label: "Query",
      text,
      onRun: () => this.runEditorText(),
      onEdit: onChange,
    });
    const runText = sparql => {
      this.editor.text = sparql;
      this.runEditorText();
    };
    this.resultsView = new ResultsView(this.results, "Results", {
      placeholder: createNoRowsPlaceholder(this.results, runText),
      tools: [createFilterButton(this.results, () => this.text, runText)],
      onViewChange: onRouteChange,
    });
    this.introduction = emptyState(
      "Table",
      "Results appear here",
      "Press Run or Ctrl+Enter. Turn on Live to keep them up to date as the data changes.",
    );
    this.element = el(
      "div",
      { id, role: "tabpanel", "aria-labelledby": `tab-${id}`, class: "query-panel", hidden: true },
      this.editor.element,
      this.createToolbar(),
      createFilterChips(this.results, runText),
      createProblemNotice(this.results),
      this.introduction,
      this.resultsView.element,
    );
    this.alerts = new ResultAlerts(this.results, {
      tag: id,
      onReveal,
      isInView: () => document.hasFocus() && this.element.offsetParent !== null,
      onChange: () => {
        this.updateControls();
        onChange();
      },
    });
    this.results.addEventListener("rejected", ({ detail }) => this.markSyntaxError(detail));
    this.results.addEventListener("state", () => {
      this.updateControls();
      onRouteChange();
    });
    this.setEditorOpen(true);
    this.updateControls();
  }

  createToolbar() {
    const action = (iconName, text, onClick, title) =>
      labeledButton(iconName, text, onClick, { class: "quiet", title });
    this.liveSwitch = toggleSwitch("Live", isOn => (isOn ? this.runEditorText() : this.results.stop()), {
      title: "Keep the results up to date",
    });
    this.cancelButton = action("Square", "Cancel", () => this.results.stop());
    this.editorButton = action("Pencil", "", () => this.setEditorOpen(this.editor.element.hidden));
    this.notifyButton = action(
      "Bell",
      "Notify me",
      () => this.configureAlerts(),
      "Get a notification when the results change",
    );
    this.resultActions = [
      this.notifyButton,
      action("Pin", "Pin", () => pinToDashboard(this.describeTile(), this.results), "Pin these results to a dashboard"),
      action("Link", "Share", () => copyLink(routeHref("query", this.routeParameters)), "Copy a link to these results"),
    ];
    return el(
      "div",
      { class: "tools query-toolbar" },
      labeledButton("Play", "Run", () => this.runEditorText(), { class: "primary", title: "Ctrl+Enter" }),
      this.liveSwitch.element,
      createStateBadge(this.results),
      createEvaluationBadge(this.results),
      this.cancelButton,
      el("div", { class: "query-actions" }, this.editorButton, ...this.resultActions),
    );
  }

  get text() {
    return this.editor.text;
  }

  /** The parameters of a link to the last run. */
  get routeParameters() {
    if (this.lastRunSparql === null) return {};
    const { view, options } = this.resultsView.display;
    return queryParameters({
      sparql: this.lastRunSparql,
      isLive: this.liveSwitch.input.checked,
      view: view.id,
      options,
      search: this.resultsView.getSearch(this.lastRunSparql),
    });
  }

  /** What must be stored to restore this panel after a reload. */
  get savedState() {
    const { isEnabled, trigger, unseenCount } = this.alerts;
    const alert = isEnabled ? { sparql: this.results.sparql ?? this.lastRunSparql, trigger, unseenCount } : undefined;
    return { text: this.text, isEditorHidden: this.editor.element.hidden, alert };
  }

  describeTile() {
    const { view, options } = this.resultsView.display;
    return { title: queryTitle(this.results.sparql), sparql: this.results.sparql, view: view.id, options };
  }

  async runEditorText() {
    clearLabelCache();
    const sparql = await this.editor.declareMissingPrefixes();
    if (this.element.isConnected) this.run(sparql, this.liveSwitch.input.checked);
  }

  run(sparql, isLive) {
    this.lastRunSparql = sparql;
    this.liveSwitch.input.checked = isLive;
    this.results.run(sparql, { isLive });
  }

  /** Show the view of a route, and run its query unless the results are current. */
  restore({ sparql, isLive, view, options, search }) {
    this.resultsView.setSearch(sparql, search);
    const { display } = this.resultsView;
    if (display.view.id !== view || JSON.stringify(display.options) !== JSON.stringify(options))
      this.resultsView.setView(view, options);
    const isCurrent =
      this.lastRunSparql === sparql &&
      this.results.isLive === isLive &&
      (this.results.hasResults || this.results.state !== "failed");
    if (!isCurrent) this.run(sparql, isLive);
  }

  configureAlerts() {
    showNotifyDialog(this.alerts, sparql => {
      const isFiltered = sparql !== this.results.sparql;
      if (isFiltered) this.editor.text = sparql;
      if (isFiltered || !this.results.isLive) this.run(sparql, true);
    });
  }

  setEditorOpen(isOpen) {
    this.editor.element.hidden = !isOpen;
    this.editorButton.lastChild.textContent = isOpen ? "Hide editor" : "Show editor";
    this.onChange();
  }

  updateControls() {
    const { state, hasResults } = this.results;
    if (state === "stopped") this.liveSwitch.input.checked = false;
    this.cancelButton.hidden = state !== "running";
    this.introduction.hidden = state !== "idle";
    for (const actionButton of this.resultActions) actionButton.disabled = !hasResults;
    this.notifyButton.setAttribute("aria-pressed", String(this.alerts.isEnabled));
  }

  /** Mark the position of a syntax error, unless the text has been edited since. */
  markSyntaxError({ sparql, message }) {
    const ranges = sparql === this.text ? errorRanges(sparql, message) : [];
    if (ranges.length) this.setEditorOpen(true);
    this.editor.markErrors(ranges);
  }

  close() {
    this.results.stop();
    this.resultsView.display.destroy();
    this.editor.destroy();
    this.element.remove();
  }
}
