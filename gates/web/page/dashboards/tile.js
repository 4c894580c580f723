// A tile of a dashboard: a title, and the live results of one query or the chart of a history.

import { HistoryDisplay } from "../history/history_display.js";
import { HistoryResults } from "../history/history_results.js";
import { QueryResults } from "../results/query_results.js";
import { ResultsDisplay } from "../results/results_display.js";
import { el, setText } from "../ui/dom.js";
import { menuButton } from "../ui/menu.js";

/** Live view of one tile's definition. It subscribes when it is created. */
export class Tile {
  /** @param getMenuItems Returns the items of the tile's menu, as for `menuButton`. */
  constructor(definition, getMenuItems) {
    const { title, view, history } = (this.definition = definition);
    const { results, display, run } = history ? createHistoryContent(definition) : createQueryContent(definition);
    Object.assign(this, { results, display, run });
    this.header = el(
      "div",
      { class: "tile-header" },
      el("h3", { title }, title),
      menuButton("Ellipsis", `Actions for ${title}`, getMenuItems),
    );
    this.error = el("p", { class: "query-problem notice error", role: "alert", tabindex: 0, hidden: true });
    this.element = el(
      "article",
      { class: "tile", "aria-label": title, "data-view": view },
      this.header,
      this.error,
      this.display.element,
    );
    this.results.addEventListener("state", () => this.showState());
    this.setSize(definition);
    this.start();
  }

  /** Subscribe, unless the tile is live already. */
  start() {
    if (!this.results.isLive) this.run();
  }

  setSize({ width, height }) {
    this.element.style.setProperty("--width", width);
    this.element.style.setProperty("--height", height);
    this.element.classList.toggle("narrow", width <= 3);
  }

  showState() {
    const { state, error } = this.results;
    this.element.dataset.state = state;
    this.error.hidden = !error;
    this.display.element.hidden = Boolean(error);
    setText(this.error, error);
  }

  destroy() {
    this.results.stop();
    this.display.destroy();
    this.element.remove();
  }
}

function createQueryContent({ title, sparql, view, options }) {
  const results = new QueryResults();
  const display = new ResultsDisplay(results, title, { isCompact: true });
  display.setView(view, options);
  return { results, display, run: () => results.run(sparql, { isLive: true }) };
}

function createHistoryContent({ title, history }) {
  const results = new HistoryResults(history);
  return { results, display: new HistoryDisplay(results, title), run: () => results.start() };
}
