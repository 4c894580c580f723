// The Dashboards view. It shows one dashboard, whose tiles are subscribed only while the view is visible.
//
// The URL always contains the whole dashboard, as #dashboards?shared=..., so the address bar is a link that others can
// open. The ID of a saved dashboard is in the history entry's state instead, or in a link of the form #dashboards?id=...

import { hasToken, session } from "../api/session.js";
import { copyLink } from "../ui/clipboard.js";
import { dropdown, emptyState, field, fileButton } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, setText } from "../ui/dom.js";
import { downloadFile } from "../ui/download.js";
import { labeledButton } from "../ui/icons.js";
import { menuButton } from "../ui/menu.js";
import { navigate, recordRoute, routeHref } from "../ui/router.js";
import { decodeDashboard, defaultSize, encodeDashboard, readDashboard } from "./dashboard_format.js";
import {
  deleteDashboard,
  lastUsedId,
  listDashboards,
  loadDashboard,
  saveDashboard,
  setLastUsedId,
} from "./dashboard_store.js";
import { editTile } from "./tile_dialog.js";
import { TileGrid } from "./tile_grid.js";

const PIN_INSTRUCTIONS =
  "Click View live in Data or run a query, and then click Pin. Each tile stays up to date as the data changes.";
const NEW_TILE = {
  title: "",
  sparql: "SELECT * WHERE { ?s ?p ?o } LIMIT 10",
  view: "table",
  options: {},
  ...defaultSize("table"),
};
const openSaved = id => navigate("dashboards", { id });

/** The view that shows, edits and shares dashboards. */
export class DashboardsView {
  id = "dashboards";
  title = "Dashboards";
  icon = "LayoutDashboard";

  constructor() {
    this.dashboard = null;
    this.savedId = null; // null for a dashboard from a link, which is read-only
    this.grid = null;
    this.navigationCount = 0;
    this.header = el("div", { class: "view-header" });
    this.stateBadge = el("output", { class: "query-status", hidden: true });
    this.connectionNotice = el("p", { class: "notice warning", role: "alert", hidden: true });
    this.errorNotice = el("p", { class: "notice error", role: "alert", hidden: true });
    this.body = el("div");
    this.element = el(
      "div",
      { class: "view dashboard" },
      this.header,
      this.connectionNotice,
      this.errorNotice,
      this.body,
    );
    // Another window has changed localStorage.
    addEventListener(
      "storage",
      ({ key }) => this.grid && this.savedId && key?.endsWith(this.savedId) && this.reloadSaved(),
    );
    session.addEventListener("change", () => hasToken() && this.grid?.tiles.forEach(tile => tile.start()));
  }

  /** Return to a linked dashboard, which is saved nowhere else, or else to the last saved one. */
  getRoute() {
    return this.dashboard && !this.savedId ? { parameters: { shared: this.encoded } } : undefined;
  }

  onHide() {
    this.navigationCount += 1;
    this.grid?.show([]);
    this.grid = null;
  }

  async onNavigate(parameters, state) {
    const navigation = (this.navigationCount += 1);
    const id = state?.dashboard ?? parameters.get("id");
    if (loadDashboard(id)) return this.open(loadDashboard(id), id);
    if (!parameters.has("shared")) return this.open(loadDashboard(lastUsedId()), lastUsedId());
    try {
      const dashboard = await decodeDashboard(parameters.get("shared"));
      const isSame = ([savedId]) => JSON.stringify(loadDashboard(savedId)) === JSON.stringify(dashboard);
      if (navigation === this.navigationCount) this.open(dashboard, listDashboards().find(isSame)?.[0] ?? null);
    } catch (error) {
      this.open(null, null);
      this.showError(`Cannot open this dashboard: ${error.message}.`);
    }
  }

  /** Save the dashboard in a file as a new one, and show it. */
  async importFile(file) {
    try {
      openSaved(saveDashboard(await readDashboard(file.stream())));
    } catch (error) {
      this.showError(`Cannot import ${file.name}: ${error.message}`);
    }
  }

  open(dashboard, savedId) {
    const previousGrid = this.grid;
    const editTiles = savedId && (edit => this.edit(savedId, ({ tiles }) => ({ tiles: edit(tiles) })));
    this.savedId = savedId;
    this.grid = new TileGrid({ onStateChange: () => this.showConnectionState(), editTiles });
    if (savedId) setLastUsedId(savedId);
    previousGrid?.show([]);
    this.render(dashboard);
  }

  /** Change a saved dashboard. `getChanges` gets the stored version, which another window may have changed. */
  edit(id, getChanges) {
    const dashboard = loadDashboard(id);
    if (dashboard === null) throw new Error("This dashboard has been deleted.");
    saveDashboard({ ...dashboard, ...getChanges(dashboard) }, id);
    if (this.grid && id === this.savedId) this.reloadSaved();
  }

  reloadSaved() {
    const dashboard = loadDashboard(this.savedId);
    if (dashboard) this.render(dashboard);
    else this.open(this.dashboard, null);
  }

  render(dashboard) {
    this.dashboard = dashboard;
    this.showError("");
    this.header.replaceChildren(el("h2", {}, dashboard?.title ?? "Dashboards"), this.stateBadge, this.createActions());
    if (!dashboard?.tiles.length) this.body.replaceChildren(this.createEmptyState());
    else if (!this.grid.element.isConnected) this.body.replaceChildren(this.grid.element);
    this.grid.show(dashboard?.tiles ?? []);
    if (dashboard) this.updateLink(dashboard);
  }

  async updateLink(dashboard) {
    const navigation = this.navigationCount;
    const encoded = await encodeDashboard(dashboard);
    if (dashboard !== this.dashboard) return;
    this.encoded = encoded;
    if (navigation === this.navigationCount)
      recordRoute(this.id, { parameters: { shared: encoded }, state: { dashboard: this.savedId } }, true);
  }

  createEmptyState() {
    return emptyState(
      "LayoutDashboard",
      this.dashboard ? "No tiles yet" : "Put live results side by side",
      PIN_INSTRUCTIONS,
      el("a", { class: "button primary", href: routeHref("data") }, "Browse data"),
      el("a", { class: "button", href: routeHref("query") }, "Write a query"),
    );
  }

  createActions() {
    const { dashboard, savedId } = this;
    const importButton = fileButton("Import", { id: "dashboard-file", accept: ".json" }, ([file]) =>
      this.importFile(file),
    );
    importButton.hidden = dashboard !== null; // it is then in the menu
    const others = listDashboards().filter(([id]) => id !== savedId);
    const picker =
      others.length > 0 &&
      dropdown([["", "Switch to…"], ...others], "", {
        "aria-label": "Switch to another dashboard",
        on: { change: event => openSaved(event.target.value) },
      });
    const newDashboard = ["Plus", "New dashboard", () => this.saveAs("New dashboard", { title: "", tiles: [] })];
    if (dashboard === null) return el("div", { class: "tools" }, picker, importButton, labeledButton(...newDashboard));
    return el(
      "div",
      { class: "tools" },
      picker,
      importButton,
      savedId
        ? labeledButton("Plus", "Add tile", () => this.addTile())
        : labeledButton("Save", "Save a copy", () => this.saveAs("Save a copy", dashboard)),
      labeledButton("Link", "Share", () =>
        copyLink(
          routeHref(this.id, { shared: this.encoded }),
          "Link copied. Share a new one after you change the tiles.",
        ),
      ),
      menuButton("Ellipsis", "Dashboard actions", () => [
        savedId && [
          "Pencil",
          "Rename",
          () => askForName("Rename dashboard", dashboard.title, title => this.edit(savedId, () => ({ title }))),
        ],
        newDashboard,
        ["Download", "Export as a file", () => exportDashboard(dashboard)],
        ["Upload", "Import a file", () => importButton.firstChild.click()],
        document.fullscreenEnabled && ["Maximize", "Full screen", () => document.documentElement.requestFullscreen()],
        savedId && ["Trash2", "Delete", () => this.confirmDelete()],
      ]),
    );
  }

  addTile() {
    const { savedId } = this;
    editTile(
      "Add tile",
      NEW_TILE,
      tile => this.edit(savedId, ({ tiles }) => ({ tiles: [...tiles, tile] })),
      "To add a tile without SPARQL, click View live in Data, and then Pin.",
    );
  }

  saveAs(heading, dashboard) {
    askForName(heading, dashboard.title, title => openSaved(saveDashboard({ ...dashboard, title })));
  }

  async confirmDelete() {
    const { dashboard, savedId } = this;
    const content = [el("p", {}, `“${dashboard.title}” will be deleted from this browser. Links to it keep working.`)];
    if (!(await confirmDialog({ title: "Delete this dashboard?", content, action: "Delete", isDestructive: true })))
      return;
    deleteDashboard(savedId);
    navigate(this.id);
  }

  /** Show one badge and one warning for all tiles, because they share a connection. */
  showConnectionState() {
    const allResults = this.grid?.tiles.map(({ results }) => results) ?? [];
    const warning = allResults.find(({ state }) => state === "interrupted")?.warning;
    this.stateBadge.hidden = !warning && !allResults.some(({ state }) => state === "live");
    this.stateBadge.className = `query-status badge ${warning ? "warning" : "success"}`;
    setText(this.stateBadge, warning ? "Reconnecting" : "Live");
    this.connectionNotice.hidden = !warning;
    setText(this.connectionNotice, warning ? `The values may be out of date. ${warning}` : "");
  }

  showError(message) {
    this.errorNotice.hidden = !message;
    this.errorNotice.textContent = message;
  }
}

function askForName(heading, currentName, onSave) {
  const input = el("input", { value: currentName, required: true, autocomplete: "off" });
  confirmDialog({
    title: heading,
    content: [field("Name", input)],
    action: "Save",
    onSubmit: () => onSave(input.value),
  });
}

function exportDashboard(dashboard) {
  const name =
    dashboard.title
      .toLowerCase()
      .match(/[\p{L}\p{N}]+/gu)
      ?.join("-") ?? "triplewire";
  downloadFile(`${name}.dashboard.json`, "application/json", `${JSON.stringify(dashboard, null, 2)}\n`);
}
