// The Data tab: an overview of the dataset and the import of files, or the page of the resource that the URL names.

import { sendUpdate } from "../api/broker.js";
import { CsvImport } from "./csv_import.js";
import { DatasetOverview } from "./dataset_overview.js";
import { button, el, preventOverlap, statusLine } from "../ui/dom.js";
import { detectFileKind, importRdfFile, readText } from "./file_import.js";
import { clearLabelCache } from "../rdf/labels.js";
import { ResourceView } from "./resource_view.js";
import { DELETE_SAMPLE, buildReadingsInsert, buildSampleInsert } from "./sample_data.js";
import { loadValue, saveValue } from "../ui/storage.js";

const ACCEPTED_EXTENSIONS = ".ttl,.nt,.n3,.rdf,.owl,.xml,.jsonld,.trig,.nq,.csv,.tsv,.txt,.jsap,.json,.rq,.ru,.gz";
const READING_INTERVAL_MS = 2000;

/** Create the Data tab. `fileHandlers` has a function for each kind of file that another tab opens. */
export function createDataView(fileHandlers) {
  const status = statusLine("import-status");
  const csvImportSlot = el("div");
  const overview = new DatasetOverview(isEmpty => sampleControls.setDatasetEmpty(isEmpty));
  const sampleControls = createSampleControls(status, () => overview.refresh());
  const importFile = async file => {
    const kind = detectFileKind(file.name);
    try {
      if (kind === null) throw new Error(`${file.name}: unknown file extension; RDF, CSV, JSAP and SPARQL are supported`);
      if (fileHandlers[kind]) return void await fileHandlers[kind](file);
      status.show(`importing ${file.name} \u2026`);
      if (kind === "csv") {
        csvImportSlot.replaceChildren(new CsvImport(file.name, await readText(file), () => overview.refresh()).element);
        status.show("");
        return;
      }
      await importRdfFile(file);
      status.show(`Imported ${file.name}.`);
      clearLabelCache();
      overview.refresh();
    } catch (error) {
      status.show(error.message.startsWith(file.name) ? error.message : `${file.name}: ${error.message}`, true);
    }
  };
  const fileInput = el("input", { id: "data-file", type: "file", multiple: true, accept: ACCEPTED_EXTENSIONS, on: {
    change: async () => {
      for (const file of [...fileInput.files]) await importFile(file);
      fileInput.value = "";
    },
  } });
  const dropZone = el("div", { class: "drop" },
    el("label", { for: "data-file" }, "Import: drop RDF or CSV anywhere on this page, or choose a file "), fileInput);
  const overviewPage = el("div", {},
    el("h2", {}, "Data"), dropZone, status.element, sampleControls.element, csvImportSlot, overview.element);
  const resourceView = new ResourceView();
  const onNavigate = parameters => {
    const iri = parameters.get("thing");
    overviewPage.hidden = iri !== null;
    resourceView.show(iri);
    if (iri === null) overview.startPolling();
    else overview.stopPolling();
  };
  return {
    id: "data", title: "Data", icon: "Database", element: el("div", {}, overviewPage, resourceView.element), importFile, onNavigate,
    onShow: () => resourceView.iri === null && overview.startPolling(),
    onHide: () => overview.stopPolling(),
    getRoute: () => (resourceView.iri ? { parameters: { thing: resourceView.iri } } : undefined),
  };
}

/** Create the buttons that load the sample into an empty dataset, simulate new readings, and remove the sample. */
function createSampleControls(status, onDataChange) {
  let readingTimer = null;
  let isDatasetEmpty = false;
  const sendSampleUpdate = async (sparql, successMessage, isSampleLoaded) => {
    try {
      await sendUpdate(sparql);
      status.show(successMessage);
    } catch (error) {
      status.show(error.message, true);
    }
    saveValue("sample", isSampleLoaded ? true : null);
    updateVisibility();
    onDataChange();
  };
  const stopSimulation = () => {
    clearInterval(readingTimer);
    readingTimer = null;
    simulateButton.setAttribute("aria-pressed", "false");
  };
  const insertReadings = () => sendUpdate(buildReadingsInsert(Date.now())).catch(error => {
    stopSimulation();
    status.show(error.message, true);
  });
  const loadButton = button("Load sample data", () => loadSample(), { class: "primary" });
  const loadSample = preventOverlap(loadButton, () => sendSampleUpdate(buildSampleInsert(Date.now()),
    "Loaded weather stations and a day of readings. Subscribe to a class or a property to see them live.", true));
  const simulateButton = button("New readings every two seconds", () => {
    if (readingTimer) return stopSimulation();
    readingTimer = setInterval(insertReadings, READING_INTERVAL_MS);
    simulateButton.setAttribute("aria-pressed", "true");
    return insertReadings();
  }, { "aria-pressed": "false" });
  const removeButton = button("Remove sample data", () => removeSample(), { class: "quiet" });
  const removeSample = preventOverlap(removeButton, () => {
    stopSimulation();
    return sendSampleUpdate(DELETE_SAMPLE, "Removed the sample data.", false);
  });
  const emptyHint = el("p", { class: "tools" }, "The dataset is empty. Import a file, or start with weather stations: ", loadButton);
  const sampleTools = el("p", { class: "tools" }, simulateButton, removeButton);
  const updateVisibility = () => {
    emptyHint.hidden = !isDatasetEmpty;
    sampleTools.hidden = isDatasetEmpty || !loadValue("sample");
  };
  updateVisibility();
  return {
    element: el("div", {}, emptyHint, sampleTools),
    setDatasetEmpty(isEmpty) {
      isDatasetEmpty = isEmpty;
      updateVisibility();
    },
  };
}
