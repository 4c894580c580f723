// The Dashboards view. It shows the list of dashboards, or one dashboard, which is live only while the view is visible.
//
// The address bar is always a link that others can open, including the choices of selection_bar.js. For a dashboard in
// the broker, it is #dashboards?stored=ID. Otherwise it contains the whole dashboard, as #dashboards?shared=..., and
// the ID of one that this browser has saved is in the history entry's state, or in a link #dashboards?id=ID.

import { hasToken, may, mayWriteGraph, session } from "../api/session.js";
import { DASHBOARDS_GRAPH } from "../rdf/derived_graphs.js";
import { REPEAT_INTERVAL_S } from "../results/repeated_query.js";
import { copyLink } from "../ui/clipboard.js";
import { field, fileButton } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, setText, toolRow, viewHeader } from "../ui/dom.js";
import { downloadFile } from "../ui/download.js";
import { limitText } from "../ui/format.js";
import { iconButton, labeledButton } from "../ui/icons.js";
import { menuButton } from "../ui/menu.js";
import { currentRoute, navigate, recordRoute, routeHref } from "../ui/router.js";
import { DashboardDeletedError, InvalidDashboardError } from "./broker_store.js";
import {
  checkDashboardFile,
  decodeDashboard,
  defaultSize,
  describeProblem,
  encodeDashboard,
  toFileName,
  validateDashboard,
} from "./dashboard_format.js";
import { DashboardList, createPinAdvice } from "./dashboard_list.js";
import { listDashboards, loadDashboard } from "./dashboard_store.js";
import { isSame } from "./dialog_edit.js";
import { confirmImport, createSettingsWarning } from "./format_warnings.js";
import { BROKER, BROWSER, createPlaceField, findLastUsed, openSaved, setLastUsed } from "./places.js";
import { SelectionBar } from "./selection_bar.js";
import { editSettings } from "./settings_dialog.js";
import { createTileSaver } from "./tile_changes.js";
import { editTile } from "./tile_dialog.js";
import { TileGrid } from "./tile_grid.js";

const NEW_TILE = {
  title: "",
  sparql: "SELECT * WHERE { ?s ?p ?o } LIMIT 10",
  view: "table",
  options: {},
  ...defaultSize("table"),
};
const LIST_PARAMETERS = { list: 1 };

/** The view that lists, shows, edits and shares dashboards. */
export class DashboardsView {
  id = "dashboards";
  title = "Dashboards";
  icon = "LayoutDashboard";

  constructor() {
    this.dashboard = null;
    this.address = null; // { place, id }, or null for a dashboard from a link, which is read-only
    this.isMissing = false; // whether the dashboard is still shown after its deletion
    this.isInvalid = false; // whether the broker has a dashboard at the address that the page cannot read
    this.linkParameters = null;
    this.grid = this.bar = this.watch = null;
    this.navigationCount = 0;
    this.header = viewHeader();
    this.stateBadge = el("output", { class: "query-status", hidden: true });
    this.connectionNotice = el("p", { class: "notice warning", role: "alert", hidden: true });
    this.errorNotice = el("p", { class: "notice error", role: "alert", hidden: true });
    this.importButton = fileButton("Import", { id: "dashboard-file", accept: ".json" }, ([file]) =>
      this.importFile(file),
    );
    this.body = el("div");
    this.element = el(
      "div",
      { class: "view dashboard" },
      this.header,
      this.connectionNotice,
      this.errorNotice,
      this.body,
    );
    this.renderHeader();
    session.addEventListener("change", () => {
      if (!hasToken()) return;
      if (this.grid && Boolean(this.grid.editDashboard) !== this.isEditable)
        this.open(this.address, new URLSearchParams(this.bar.parameters));
      this.bar?.restart();
      for (const tile of this.grid?.tiles ?? []) tile.restart();
    });
  }

  /** The address at which the shown dashboard is saved, or null. */
  get savedAddress() {
    return this.isMissing ? null : this.address;
  }

  get isEditable() {
    return mayEdit(this.savedAddress);
  }

  /** Return to a linked dashboard, which is saved nowhere else, or else to the last saved one, with its choices. */
  getRoute() {
    if (!this.linkParameters) return undefined;
    if (!this.savedAddress) return { parameters: this.linkParameters };
    const { shared, ...parameters } = this.linkParameters;
    const { place, id } = this.address;
    return findLastUsed()?.id === id ? { parameters: { ...parameters, [place.parameter]: id } } : undefined;
  }

  onHide() {
    this.close();
  }

  async onNavigate(parameters, state) {
    this.close();
    const browserId = state?.dashboard ?? parameters.get(BROWSER.parameter);
    try {
      if (parameters.has(BROKER.parameter)) {
        this.open({ place: BROKER, id: parameters.get(BROKER.parameter) }, parameters);
      } else if (loadDashboard(browserId)) {
        this.open({ place: BROWSER, id: browserId }, parameters);
      } else if (parameters.has("shared")) {
        const navigation = this.navigationCount;
        const decoding = decodeDashboard(parameters.get("shared"));
        await Promise.allSettled([decoding]);
        if (navigation !== this.navigationCount) return;
        const dashboard = await decoding;
        const [id] = listDashboards().find(([savedId]) => isSame(loadDashboard(savedId), dashboard)) ?? [];
        this.open(id ? { place: BROWSER, id } : null, parameters, dashboard);
      } else if (!parameters.has("list") && findLastUsed()) {
        this.open(findLastUsed(), parameters);
      } else {
        this.showList();
      }
    } catch (error) {
      this.showList();
      this.showOpeningError(error);
    }
  }

  /** Save the dashboard in a file as a new one in this browser, and show it. Warnings need the user's consent. */
  async importFile(file) {
    try {
      const { dashboard, errors, warnings } = await checkDashboardFile(file.stream());
      if (errors.length) throw new Error([...errors, ...warnings].map(describeProblem).join("; "));
      if (warnings.length === 0 || (await confirmImport(file.name, warnings)))
        openSaved({ place: BROWSER, id: BROWSER.create(dashboard) });
    } catch (error) {
      this.showError(`Cannot import ${file.name}: ${error.message}`);
    }
  }

  /** End all subscriptions. */
  close() {
    this.navigationCount += 1;
    const { watch, bar, grid } = this;
    this.grid = this.bar = this.watch = null;
    watch?.stop();
    bar?.stop();
    grid?.show([]);
  }

  reset(address) {
    this.close();
    Object.assign(this, { address, isMissing: false, isInvalid: false, dashboard: null, linkParameters: null });
    this.showError("");
    this.renderHeader();
    this.showConnectionState();
  }

  showList() {
    this.reset(null);
    const list = new DashboardList(error => this.showError(`Cannot list the broker's dashboards: ${error.message}`));
    this.watch = list.watch;
    this.body.replaceChildren(list.element);
  }

  /** Show the saved dashboard at an address, or with the address null a dashboard that is saved nowhere. */
  open(address, parameters, unsavedDashboard = null) {
    const bar = new SelectionBar(
      parameters,
      () => bar === this.bar && this.followSelection(),
      address?.place === BROKER,
    );
    this.reset(address);
    this.bar = bar;
    this.prepareGrid();
    this.body.replaceChildren(el("p", { class: "muted" }, "Loading…"));
    if (!address) return this.render(unsavedDashboard);
    this.watch = address.place.watch(
      address.id,
      dashboard => (dashboard ? this.render(dashboard) : this.handleMissingDashboard()),
      error => this.showOpeningError(error),
    );
  }

  /** Create the grid, or replace it if its tiles have become editable or read-only. */
  prepareGrid() {
    const { address, grid, isEditable } = this;
    if (grid && Boolean(grid.editDashboard) === isEditable) return;
    const editDashboard = isEditable && (change => this.edit(address, change));
    this.grid = new TileGrid({ onStateChange: () => this.showConnectionState(), editDashboard });
    grid?.show([]);
  }

  /** Keep showing a dashboard that was deleted, until it is saved as a copy or stored again. */
  handleMissingDashboard() {
    setLastUsed(null);
    if (this.dashboard) {
      this.render(this.dashboard, { isMissing: true });
      this.showError("This dashboard is no longer saved. Click “Save a copy” to keep it.");
    } else if (!currentRoute().parameters.has(BROKER.parameter)) {
      this.showList(); // the dashboard was opened only as the last one used
    } else {
      this.isInvalid = false;
      this.renderHeader();
      this.body.replaceChildren();
      this.showError(`The broker does not have this dashboard, or you may not read the graph ${DASHBOARDS_GRAPH}.`);
    }
  }

  /** Replace a saved dashboard by `change(dashboard)`, which gets the latest version. */
  async edit({ place, id }, change) {
    try {
      await place.change(id, change);
      this.watch?.refresh();
    } catch (error) {
      const isShown = this.grid && this.dashboard && this.address?.id === id;
      if (!(error instanceof DashboardDeletedError && isShown)) throw error;
      this.dashboard = validateDashboard(change(this.dashboard));
      this.handleMissingDashboard();
    }
  }

  render(dashboard, { isMissing = false } = {}) {
    const needsHeader =
      !isSame({ ...dashboard, tiles: [] }, { ...this.dashboard, tiles: [] }) || isMissing !== this.isMissing;
    if (this.address && !isMissing && (!this.dashboard || this.isMissing)) setLastUsed(this.address);
    Object.assign(this, { dashboard, isMissing, isInvalid: false });
    this.prepareGrid();
    this.showError("");
    if (needsHeader) this.renderHeader();
    if (dashboard.tiles.length === 0) this.body.replaceChildren(this.bar.element, createPinAdvice("No tiles yet"));
    else if (!this.grid.element.isConnected) this.body.replaceChildren(this.bar.element, this.grid.element);
    this.grid.show(dashboard.tiles);
    this.bar.show(dashboard);
  }

  async followSelection() {
    const { dashboard, address, bar, isMissing } = this;
    this.grid.select(bar.selection);
    const storedSource = address?.place === BROKER && { [BROKER.parameter]: address.id };
    const source = (!isMissing && storedSource) || { shared: await encodeDashboard(dashboard) };
    if (dashboard !== this.dashboard || bar !== this.bar || isMissing !== this.isMissing) return;
    const parameters = { ...source, ...bar.parameters };
    if (isSame(parameters, this.linkParameters)) return;
    this.linkParameters = parameters;
    // The address bar keeps the ID of a missing dashboard, which a deployment may be about to store again.
    const state = { dashboard: storedSource ? null : address?.id };
    recordRoute(this.id, { parameters: { ...(storedSource || source), ...bar.parameters }, state }, true);
  }

  renderHeader() {
    const { dashboard, savedAddress: address, importButton } = this;
    const showList = () => navigate(this.id, LIST_PARAMETERS);
    const newDashboard = ["Plus", "New dashboard", () => saveAs("New dashboard", { title: "", tiles: [] })];
    importButton.hidden = dashboard !== null; // it is then in the menu
    const parts = [
      (dashboard || address) && iconButton("ArrowLeft", "All dashboards", showList),
      el("h2", {}, limitText(dashboard?.title ?? "Dashboards")),
      this.stateBadge,
      dashboard && address?.place === BROWSER && el("span", { class: "badge place" }, "In this browser"),
      dashboard && address && !mayEdit(address) && el("span", { class: "badge place" }, "View only"),
      dashboard && createSettingsWarning(dashboard),
      toolRow(
        this.isInvalid &&
          !dashboard &&
          this.isEditable &&
          labeledButton("Trash2", "Delete", () => this.confirmDelete()),
        importButton,
        ...(dashboard ? this.createActions(newDashboard) : [labeledButton(...newDashboard)]),
      ),
    ];
    this.header.replaceChildren(...parts.filter(Boolean));
  }

  createActions(newDashboard) {
    const { savedAddress: address, isEditable } = this;
    const saveCopy = ["Save", "Save a copy", () => saveAs("Save a copy", this.dashboard)];
    const linkMessage =
      address?.place === BROKER
        ? "Link copied. It always opens the latest version."
        : "Link copied. It holds a copy of the tiles. Save the dashboard to the broker for a link that stays current.";
    return [
      isEditable && labeledButton("Plus", "Add tile", () => this.addTile()),
      !address && labeledButton(...saveCopy),
      labeledButton("Link", "Share", () => copyLink(routeHref(this.id, this.linkParameters), linkMessage)),
      menuButton("Ellipsis", "Dashboard actions", () => [
        isEditable && ["Pencil", "Settings and variables", () => editSettings(this.dashboard, this.grid.editDashboard)],
        address?.place === BROWSER && mayWriteGraph(DASHBOARDS_GRAPH)
          ? ["Database", "Save to the broker", () => saveAs("Save to the broker", this.dashboard)]
          : address && saveCopy,
        newDashboard,
        ["Download", "Export as a file", () => exportDashboard(this.dashboard)],
        ["Upload", "Import a file", () => this.importButton.firstChild.click()],
        document.fullscreenEnabled && ["Maximize", "Full screen", () => document.documentElement.requestFullscreen()],
        isEditable && ["Trash2", "Delete", () => this.confirmDelete()],
      ]),
    ];
  }

  addTile() {
    editTile(
      "Add tile",
      NEW_TILE,
      createTileSaver(this.grid.editDashboard),
      "To add a tile without SPARQL, click View live in Data, and then Pin.",
    );
  }

  async confirmDelete() {
    const { place, id } = this.address;
    const title = limitText(this.dashboard?.title ?? id);
    const isDeleted = await confirmDialog({
      title: "Delete this dashboard?",
      content: [el("p", {}, `“${title}” ${place.deletionEffect}`)],
      action: "Delete",
      isDestructive: true,
      onSubmit: () => place.delete(id),
    });
    if (!isDeleted) return;
    setLastUsed(null);
    navigate(this.id);
  }

  /** Show one badge and one warning for all tiles, because they share a connection. */
  showConnectionState() {
    const contents = this.grid?.tiles.map(({ content }) => content) ?? [];
    const states = contents.map(({ state }) => state);
    const interruption = contents.find(({ results }) => results.state === "interrupted")?.results.warning;
    const warning = interruption ?? contents.find(({ results }) => results.isBehind)?.results.problem;
    const warningBadge = [interruption ? "Reconnecting" : "Behind", "warning"];
    const histories = contents.filter(({ history }) => history);
    const isSilent = histories.length > 0 && histories.every(({ results }) => results.isSilent);
    const currentBadge = may("subscribe") ? ["Live", "success"] : [`Every ${REPEAT_INTERVAL_S} s`, ""];
    const liveBadge = isSilent ? ["No recent readings", "warning"] : currentBadge;
    const [text, style] = (warning && warningBadge) || (states.includes("running") ? ["Loading…", ""] : liveBadge);
    this.stateBadge.hidden = text === currentBadge[0] && !states.includes("live");
    this.stateBadge.className = `query-status badge ${style}`;
    setText(this.stateBadge, text);
    this.connectionNotice.hidden = !warning;
    setText(this.connectionNotice, warning ? `The values may be out of date. ${warning}` : "");
  }

  showOpeningError(error) {
    if (this.address && !this.dashboard) {
      this.isInvalid = error instanceof InvalidDashboardError;
      this.renderHeader();
      this.body.replaceChildren();
    }
    this.showError(`Cannot open this dashboard: ${error.message}.`);
  }

  showError(message) {
    this.errorNotice.hidden = !message;
    this.errorNotice.textContent = limitText(message);
  }
}

const mayEdit = address => address !== null && (address.place === BROWSER || mayWriteGraph(DASHBOARDS_GRAPH));

/** Ask for a name and a place, save a dashboard there as a new one, and show it. */
async function saveAs(heading, dashboard) {
  const name = el("input", { value: dashboard.title, required: true, autocomplete: "off" });
  const { element, readPlace } = createPlaceField();
  let address = null;
  const onSubmit = async () => {
    const place = readPlace();
    address = { place, id: await place.create({ ...dashboard, title: name.value }) };
  };
  if (await confirmDialog({ title: heading, content: [field("Name", name), element], action: "Save", onSubmit }))
    openSaved(address);
}

function exportDashboard(dashboard) {
  const text = `${JSON.stringify(dashboard, null, 2)}\n`;
  downloadFile(`${toFileName(dashboard.title)}.dashboard.json`, "application/json", text);
}
