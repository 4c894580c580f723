// A tile of a dashboard: a title, and the live results of one query.

import { QueryResults } from "../results/query_results.js";
import { ResultsDisplay } from "../results/results_display.js";
import { el, setText } from "../ui/dom.js";
import { menuButton } from "../ui/menu.js";

/** Live view of one tile's definition. It subscribes when it is created. */
export class Tile {
  /** @param getMenuItems Returns the items of the tile's menu, as for `menuButton`. */
  constructor(definition, getMenuItems) {
    const { title, view, options } = (this.definition = definition);
    this.results = new QueryResults();
    this.display = new ResultsDisplay(this.results, title, { isCompact: true });
    this.display.setView(view, options);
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
    if (!this.results.isLive) this.results.run(this.definition.sparql, { isLive: true });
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
