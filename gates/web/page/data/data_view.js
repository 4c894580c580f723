// The Data view: an overview of the dataset with search and import, or the page of a resource or a history.

import { getText, sendQuery, sendUpdate } from "../api/broker.js";
import { may } from "../api/session.js";
import { paths } from "../api/settings.js";
import { DeviceList } from "../devices/device_list.js";
import { clearVocabularyCache } from "../editor/dataset_vocabulary.js";
import { DASHBOARDS_GRAPH, DATA_GRAPH_FILTER } from "../rdf/derived_graphs.js";
import { clearLabelCache } from "../rdf/labels.js";
import { fileButton } from "../ui/controls.js";
import { showDialog } from "../ui/dialog.js";
import { el, viewHeader } from "../ui/dom.js";
import { downloadFile } from "../ui/download.js";
import { menuButton } from "../ui/menu.js";
import { recordRoute } from "../ui/router.js";
import { confirmRemovals } from "../update/removal_dialog.js";
import { DatasetOverview } from "./dataset_overview.js";
import { detectFileKind, importRdfFile } from "./file_import.js";
import { HistoryList } from "./history_list.js";
import { HistoryView } from "./history_view.js";
import { LiveSample } from "./live_sample.js";
import { ResourceSearch } from "./resource_search.js";
import { ResourceView } from "./resource_view.js";
import { TableImport } from "./table_import.js";
import { createEndpointList, createWelcome } from "./welcome.js";

const DELETE_ALL_BUT_DASHBOARDS = `DELETE { GRAPH ?graph { ?s ?p ?o } }
  WHERE { GRAPH ?graph { ?s ?p ?o } ${DATA_GRAPH_FILTER} } ; CLEAR DEFAULT`;
const FILE_OPTIONS = {
  class: "needs-update",
  accept:
    ".ttl,.nt,.n3,.rdf,.owl,.xml,.jsonld,.trig,.nq,.csv,.tsv,.txt,.dat,.xlsx,.xlsm,.zip,.jsap,.ysap,.json,.jsonl,.ndjson,.geojson,.parquet,.rq,.ru,.gz,.bz2,.xz",
  multiple: true,
  title: "Choose RDF, CSV, XLSX, JSON or Parquet files, or drop them anywhere on the page",
};

/** View for Tabs that switches between the overview and the page of a resource or a history. */
export class DataBrowser {
  id = "data";
  title = "Data";
  icon = "Database";

  /** @param fileHandlers Has a function for each kind of file that another view opens. */
  constructor(fileHandlers) {
    this.fileHandlers = fileHandlers;
    this.isEmpty = false;
    this.detailView = null; // a ResourceView or a HistoryView
    this.devices = new DeviceList();
    this.histories = new HistoryList();
    this.messages = el("div", { id: "import-status", class: "data-stack", role: "status" });
    this.tableImports = el("div", { class: "data-stack" });
    this.search = new ResourceSearch(
      () => this.updateVisibility(),
      () => ({ graphNames: this.overview.graphNames, properties: this.overview.statistics?.properties ?? [] }),
    );
    this.sample = new LiveSample(() => this.handleDataChange());
    this.overview = new DatasetOverview(isEmpty => {
      this.isEmpty = isEmpty;
      this.updateVisibility();
      this.sample.refresh();
    });
    this.search.input.addEventListener("input", () => this.recordOverview());
    this.devices.search.addEventListener("input", () => this.recordOverview());
    this.overview.graphSelect.addEventListener("change", () => this.recordOverview());
    const importFiles = async files => {
      this.messages.replaceChildren();
      for (const file of files) await this.importFile(file);
    };
    this.welcome = createWelcome(this.sample.startButton, fileButton("Import a file", FILE_OPTIONS, importFiles));
    this.overviewPage = el(
      "div",
      { class: "view" },
      viewHeader(
        el("h2", { class: "spacer" }, "Data"),
        this.search.input,
        fileButton("Import", { id: "data-file", ...FILE_OPTIONS }, importFiles),
        menuButton("Ellipsis", "Dataset actions", () => this.listActions()),
      ),
      this.messages,
      this.search.element,
      this.sample.element,
      this.tableImports,
      this.devices.element,
      this.histories.element,
      this.overview.element,
      this.welcome,
    );
    this.element = el("div", { class: "data-view" }, this.overviewPage);
    this.updateVisibility();
  }

  /** Return to the graph that was chosen last. */
  getRoute() {
    const graph = this.overview.graphParameter;
    return graph === null ? undefined : { parameters: { graph } };
  }

  onNavigate(parameters) {
    const [iri, historyName] = [parameters.get("thing"), parameters.get("history")];
    if (String(parameters) === this.detailView?.parameters.toString()) return;
    this.closeDetail();
    this.overviewPage.hidden = iri !== null || historyName !== null;
    if (!this.overviewPage.hidden) {
      this.devices.setSearch(parameters.get("devices") ?? "");
      this.devices.start();
      this.overview.selectGraph(parameters.get("graph"));
      this.overview.poller.start();
      this.histories.poller.start();
      this.search.setText(parameters.get("search") ?? "");
      return;
    }
    this.leaveOverview();
    this.detailView =
      iri === null
        ? new HistoryView(parameters)
        : new ResourceView(parameters, () => this.overview.subscribeToClass(iri));
    this.element.append(this.detailView.element);
    this.element.scrollIntoView();
    this.detailView.heading.focus();
  }

  /** Write the searches and the choice of the graph to the address. */
  recordOverview() {
    const graph = this.overview.graphParameter;
    const parameters = {
      ...(this.search.isActive && { search: this.search.input.value }),
      ...(this.devices.search.value && { devices: this.devices.search.value }),
      ...(graph !== null && { graph }),
    };
    recordRoute(this.id, { parameters }, true);
  }

  leaveOverview() {
    this.devices.stop();
    this.overview.poller.stop();
    this.histories.poller.stop();
    this.search.setText("");
  }

  onHide() {
    this.leaveOverview();
    this.closeDetail();
    for (const message of this.messages.querySelectorAll(".success, .warning, .error")) message.remove();
  }

  listActions() {
    const showError = error => this.messages.replaceChildren(el("p", { class: "notice error" }, error.message));
    const exportDataset = async () =>
      downloadFile("dataset.trig", "application/trig", await getText(paths.graphs, "application/trig"));
    return [
      ["Info", "Endpoints", () => showDialog("Endpoints", createEndpointList())],
      !this.isEmpty && ["Download", "Export as TriG", () => exportDataset().catch(showError)],
      !this.isEmpty && may("update") && ["Trash2", "Delete all data", () => this.deleteAll().catch(showError)],
    ];
  }

  async deleteAll() {
    const { results } = await sendQuery(`ASK { GRAPH <${DASHBOARDS_GRAPH}> { ?s ?p ?o } }`);
    const update = results.boolean ? DELETE_ALL_BUT_DASHBOARDS : "DROP ALL";
    if (!(await confirmRemovals(update))) return;
    await sendUpdate(update);
    this.messages.replaceChildren();
    this.handleDataChange();
  }

  closeDetail() {
    this.detailView?.destroy();
    this.detailView = null;
  }

  /** Import or open a file. Each file has its own message, so that a later file does not hide an error. */
  async importFile(file) {
    const message = el("p", { class: "notice" }, `Importing ${file.name}…`);
    this.messages.append(message);
    try {
      const kind = await detectFileKind(file);
      if (kind === null)
        throw new Error("unknown file extension; RDF, CSV, XLSX, JSON, Parquet, JSAP and SPARQL are supported");
      if (["rdf", "table", "update"].includes(kind) && !may("update"))
        throw new Error("not imported, because you may only read this broker's data");
      if (kind === "rdf") {
        const { summary, warning } = await importRdfFile(file);
        message.textContent = warning ? `${summary} Warning: ${warning}` : summary;
        message.classList.add(warning ? "warning" : "success");
        this.handleDataChange();
        return;
      }
      if (kind === "table") this.tableImports.append(await TableImport.open(file, () => this.handleDataChange()));
      else await this.fileHandlers[kind](file);
      message.remove();
    } catch (error) {
      message.textContent = error.message.startsWith(file.name) ? error.message : `${file.name}: ${error.message}`;
      message.classList.add("error");
    }
  }

  handleDataChange() {
    clearLabelCache();
    clearVocabularyCache();
    this.isEmpty = false; // until the new counts say otherwise
    this.search.setText("");
    if (this.overviewPage.offsetParent) this.recordOverview();
    this.overview.size.textContent = "Loading…";
    this.devices.poller.refreshNow();
    this.overview.poller.refreshNow();
  }

  updateVisibility() {
    this.welcome.hidden = !this.isEmpty || this.search.isActive;
    this.overview.element.hidden = this.isEmpty || this.search.isActive;
  }
}
