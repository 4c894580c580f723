// A tile of a dashboard: a title, and the live results of one query or the chart of a history.

import { setCuttableText } from "../charts/text.js";
import { REPEAT_INTERVAL_S } from "../results/repeated_query.js";
import { el, pluralize, setText } from "../ui/dom.js";
import { downloadFile, nameFile } from "../ui/download.js";
import { limitText } from "../ui/format.js";
import { iconButton } from "../ui/icons.js";
import { menuButton } from "../ui/menu.js";
import { showToast } from "../ui/toast.js";
import { toFileName } from "./dashboard_format.js";
import { createTileWarning } from "./format_warnings.js";
import { createContent } from "./tile_content.js";

const STATUS_TEXTS = { running: "Loading…", waiting: "Waiting for a choice above…" };

/** Live view of one tile's definition. It subscribes when its `content` gets a selection. */
export class Tile {
  /** @param getMenuItems Returns the items of the tile's menu, as for `menuButton`. */
  constructor(definition, getMenuItems, onStateChange) {
    const { view } = (this.definition = definition);
    const title = limitText(definition.title);
    this.content = createContent(definition, () => {
      this.showState();
      onStateChange();
    });
    this.rowCount = el("span", { class: "row-count" });
    if (view === "table") this.content.results.addEventListener("rows", () => this.showRowCount());
    this.interval = el("span", { class: "repeat-interval" });
    this.shrinkButton = iconButton("X", "Back to all tiles", () => this.setEnlarged(false), { hidden: true });
    this.header = el(
      "div",
      { class: "tile-header" },
      setCuttableText(el("h3", { title }), title),
      this.rowCount,
      this.interval,
      menuButton("Ellipsis", `Actions for ${title}`, getMenuItems),
      this.shrinkButton,
    );
    this.error = el("p", { class: "query-problem notice error", role: "alert", tabindex: 0, hidden: true });
    this.warning = el("p", { class: "query-problem notice warning", role: "status", tabindex: 0, hidden: true });
    this.status = el("p", { class: "tile-status", hidden: true });
    this.element = el(
      "article",
      { class: "tile", "aria-label": title, "data-view": view },
      this.header,
      this.error,
      this.warning,
      this.content.display.element,
      this.status,
      createTileWarning(definition),
    );
    this.element.addEventListener("keydown", ({ key, target }) => {
      const closesPopup = target.closest("[role=dialog]") || this.element.querySelector(":popover-open");
      if (key === "Escape" && this.isEnlarged && !closesPopup) this.setEnlarged(false);
    });
    this.setSize(definition);
  }

  get isEnlarged() {
    return this.element.classList.contains("enlarged");
  }

  /** Show the tile in place of all tiles, or among them again. This changes nothing for other viewers. */
  setEnlarged(isEnlarged) {
    this.element.classList.toggle("enlarged", isEnlarged);
    this.shrinkButton.hidden = !isEnlarged;
    (isEnlarged ? this.shrinkButton : this.header.querySelector("button")).focus();
    this.element.scrollIntoView({ block: "nearest" });
  }

  /** Count the rows of a table, some of which may be scrolled out of sight. */
  showRowCount() {
    const { size } = this.content.results.bag;
    setText(this.rowCount, size > 1 ? pluralize(size, "row") : "");
  }

  /** Subscribe again if the tile has failed or was stopped. */
  restart() {
    if (["failed", "stopped"].includes(this.content.state)) this.content.restart();
  }

  setSize({ width, height }) {
    this.element.style.setProperty("--width", width);
    this.element.style.setProperty("--height", height);
    this.element.classList.toggle("narrow", width <= 4);
  }

  showState() {
    const { state, error, isEmpty, hasData, display, results } = this.content;
    const isLoading = state === "interrupted" && !hasData;
    const status = STATUS_TEXTS[isLoading ? "running" : state] ?? (isEmpty && !error ? "No keys match." : "");
    this.element.dataset.state = state;
    this.error.hidden = !error;
    this.status.hidden = !status;
    display.element.hidden = Boolean(error || isEmpty) || state === "waiting";
    this.rowCount.hidden = Boolean(error || status);
    setText(this.interval, results.isRepeated ? `every ${REPEAT_INTERVAL_S} s` : "");
    setText(this.error, error);
    this.warning.hidden = Boolean(error) || !results.brokerWarning;
    setText(this.warning, results.brokerWarning ?? "");
    setText(this.status, status);
  }

  async downloadCsv() {
    try {
      const { text, isWhole } = await this.content.toCsv();
      downloadFile(`${nameFile(toFileName(this.definition.title), isWhole)}.csv`, "text/csv", text);
    } catch (error) {
      showToast(`Not saved: ${error.message}`);
    }
  }

  destroy() {
    this.content.stop();
    this.content.display.destroy();
    this.element.remove();
  }
}
