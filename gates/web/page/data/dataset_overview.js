// Tables of the dataset's classes and properties, each with a button that opens a live query.

import { datasetDescription } from "../api/dataset_description.js";
import {
  ALL_GRAPHS,
  MAX_COUNTED_TRIPLES,
  MAX_LISTED_IRIS,
  SAMPLE_TRIPLES,
  countMatches,
  exceedsSample,
  fetchClassProperties,
  fetchGraphNames,
  fetchOwnStatistics,
  fetchStatistics,
  locatePattern,
} from "./dataset_statistics.js";
import { openPropertyGraph } from "./property_graph.js";
import { createGraphField, toggleSwitch } from "../ui/controls.js";
import { arrangeChildren, button, el, pluralize, setText, statusLine, toolRow } from "../ui/dom.js";
import { findDistinguishingPrefixes, prefixesByNamespace, splitIri } from "../rdf/prefixes.js";
import { MAX_SORTED_ROWS, buildClassQuery, buildPropertyQuery } from "../rdf/query_builder.js";
import { iconButton } from "../ui/icons.js";
import { Poller } from "../ui/poller.js";
import { navigate } from "../ui/router.js";
import { renderTable } from "../ui/table.js";
import { renderResourceLink, renderTerm, shortName } from "../rdf/term_view.js";

const GRAPH_TITLES = { [ALL_GRAPHS]: "All graphs", "": "Default graph" };
const MIN_POLL_INTERVAL_MS = 5000;
const REJECTED_POLL_INTERVAL_MS = 60_000; // the broker is likely to reject the request again
const POLL_INTERVAL_FACTOR = 50; // times the duration of a refresh, which limits the load on the broker

/** Overview of all graphs or of one, which refreshes itself while it is visible. */
export class DatasetOverview {
  /** @param onRefresh Called after each refresh with whether the dataset is empty. */
  constructor(onRefresh) {
    this.onRefresh = onRefresh;
    this.status = statusLine();
    this.size = el("span", { class: "muted" }, "Loading…");
    this.classTable = new CountTable("Classes", ["Class", "Instances"], iri => this.subscribeToClass(iri, this.graph));
    this.propertyTable = new CountTable(
      "Properties",
      ["Property", "Triples"],
      iri => this.subscribeToProperty(iri),
      iri => openPropertyGraph(iri, this.graph).catch(error => this.status.show(error.message, true)),
    );
    this.graphNames = [];
    this.graphSelect = el("select", { id: "graph", on: { change: () => this.poller.refreshNow() } });
    this.graphField = createGraphField(this.graphSelect);
    this.showsAll = toggleSwitch("Show schema, inferred triples and all blank nodes", () => this.showTables(), {
      hidden: true,
    });
    this.element = el(
      "div",
      { class: "data-stack" },
      renderDescription(datasetDescription),
      toolRow(this.graphField, this.size, el("span", { class: "spacer" }, this.status.element), this.showsAll.element),
      el("div", { class: "data-columns" }, this.classTable.element, this.propertyTable.element),
    );
    this.poller = new Poller(signal => this.refresh(signal), MIN_POLL_INTERVAL_MS);
  }

  /** The IRI of the selected graph, null for the default graph, or ALL_GRAPHS. */
  get graph() {
    return this.graphSelect.value || null;
  }

  /** The choice of the graph for the page's address: an IRI, "" for the default graph, or null for all graphs. */
  get graphParameter() {
    return this.graphSelect.selectedIndex > 0 ? this.graphSelect.value : null;
  }

  /** Select a graph as `graphParameter` gives it, as soon as the list of graphs has arrived. */
  selectGraph(parameter) {
    if (parameter === this.graphParameter) return;
    this.requestedGraph = parameter ?? ALL_GRAPHS;
    this.poller.refreshNow();
  }

  async refresh(signal) {
    const startedAt = performance.now();
    try {
      const graphs = await fetchGraphNames();
      if (signal.aborted) return;
      this.setGraphOptions(graphs);
      for (const option of this.graphSelect.options) if (option.value === this.requestedGraph) option.selected = true;
      this.requestedGraph = null;
      const { graph } = this;
      // A sample must not replace better counts.
      const needsSample = graph !== this.countedGraph && (await exceedsSample(graph));
      for (const maxTriples of needsSample ? [SAMPLE_TRIPLES, MAX_COUNTED_TRIPLES] : [MAX_COUNTED_TRIPLES]) {
        const statistics = await fetchStatistics(graph, maxTriples);
        const ownStatistics = await fetchOwnStatistics(graph, this.graphNames, maxTriples);
        if (signal.aborted) return;
        Object.assign(this, { statistics, ownStatistics, countedGraph: graph });
        this.showTables();
        setText(this.size, describeSize(statistics, maxTriples === SAMPLE_TRIPLES));
        this.onRefresh(statistics.tripleCount === 0 && graphs.length === 0);
      }
      this.poller.intervalMs = Math.max(MIN_POLL_INTERVAL_MS, POLL_INTERVAL_FACTOR * (performance.now() - startedAt));
    } catch (error) {
      if (signal.aborted) return;
      this.status.show(error.message, true);
      setText(this.size, "");
      this.onRefresh(false);
      if (error.status) this.poller.intervalMs = REJECTED_POLL_INTERVAL_MS;
    }
  }

  /** Show the user's own things, or everything if the user asks for that or the graph has nothing else. */
  showTables() {
    const { statistics, ownStatistics } = this;
    const ownCount = ownStatistics.properties.reduce((sum, { count }) => sum + count, 0);
    const hasChoice = ownCount > 0 && ownCount !== statistics.tripleCount;
    const { classes, properties } = hasChoice && !this.showsAll.input.checked ? ownStatistics : statistics;
    this.showsAll.element.hidden = !hasChoice;
    this.classTable.show(classes, statistics.hasAllInstances);
    this.propertyTable.show(properties, statistics.isComplete);
    const isListCut = Math.max(classes.length, properties.length) >= MAX_LISTED_IRIS;
    this.status.show(isListCut ? `Only the ${MAX_LISTED_IRIS} most used classes and properties are listed.` : "");
  }

  setGraphOptions(graphs) {
    this.graphNames = graphs.filter(({ type }) => type === "uri").map(({ value }) => value);
    this.graphField.hidden = graphs.length === 0;
    // Without options, the default graph is counted, which is cheaper because it has no triple twice.
    const values = graphs.length === 0 ? [] : [ALL_GRAPHS, "", ...this.graphNames];
    if ([...this.graphSelect.options].map(option => option.value).join("\n") === values.join("\n")) return;
    const selected = this.graphSelect.selectedOptions[0]?.value;
    this.graphSelect.replaceChildren(
      ...values.map(value => el("option", { value, selected: value === selected }, GRAPH_TITLES[value] ?? value)),
    );
  }

  async subscribeToClass(iri, graph = ALL_GRAPHS) {
    try {
      const pattern = `?instance a <${iri}>`;
      const location = await locatePattern(pattern, graph);
      const instanceCount = await countMatches(pattern, graph, MAX_SORTED_ROWS + 1); // the table may show a sample
      const statistics = await fetchClassProperties(iri, graph);
      navigate("query", { sparql: buildClassQuery(iri, instanceCount, statistics, location), live: 1 });
    } catch (error) {
      this.status.show(error.message, true);
    }
  }

  async subscribeToProperty(iri) {
    try {
      const pattern = `?subject <${iri}> ?value`;
      const location = await locatePattern(pattern, this.graph);
      const tripleCount = await countMatches(pattern, this.graph, MAX_SORTED_ROWS + 1);
      navigate("query", { sparql: buildPropertyQuery(iri, tripleCount, location), live: 1 });
    } catch (error) {
      this.status.show(error.message, true);
    }
  }
}

function describeSize({ properties, tripleCount, isComplete }, isSample) {
  const size = pluralize(tripleCount, "triple");
  if (isSample) return "Counting…";
  if (!isComplete) return `At least ${size}. The counts with ≥ are from a part of them.`;
  return `${properties.length >= MAX_LISTED_IRIS ? "At least " : ""}${size}`;
}

/** Render what the operator says about the dataset, if anything. */
function renderDescription({ title, description, licenseUrl, licenseName }) {
  const license = licenseUrl
    ? el("a", { href: licenseUrl, target: "_blank", rel: "license noreferrer" }, licenseUrl)
    : licenseName;
  const parts = [
    title && el("h3", {}, title),
    description && el("p", {}, description),
    license && el("p", { class: "muted" }, "License: ", license),
  ].filter(Boolean);
  return (
    parts.length > 0 &&
    el("section", { class: "card dataset-description", "aria-label": "About the dataset" }, ...parts)
  );
}

/** Table of IRIs with counts. Each IRI keeps its row element across refreshes, so that its button keeps the focus. */
class CountTable {
  /** @param onViewGraph If given, each IRI that has links gets a second button, which calls this function. */
  constructor(title, [nameHeading, countHeading], onSubscribe, onViewGraph = null) {
    this.onSubscribe = onSubscribe;
    this.onViewGraph = onViewGraph;
    this.rowsByIri = new Map();
    this.body = el("tbody");
    const headings = [
      nameHeading,
      [countHeading, { class: "number" }],
      ["Example", { class: "example" }],
      [el("span", { class: "visually-hidden" }, "Action"), { class: "action" }],
    ];
    const table = renderTable(title, headings, this.body);
    table.firstChild.className = "count-table";
    this.element = el("section", { "aria-label": title, hidden: true }, el("h3", {}, title), table);
  }

  /** Show counts, which are lower bounds unless they `areExact`. */
  show(entries, areExact) {
    this.element.hidden = entries.length === 0;
    const rowsByIri = new Map();
    const distinguishingPrefixes = findDistinguishingPrefixes(
      entries.map(({ iri }) => iri),
      true,
    );
    for (const { iri, count, example, hasLinks } of entries) {
      const row = this.rowsByIri.get(iri) ?? this.createRow(iri);
      const prefix = distinguishingPrefixes.get(iri) ?? row.knownPrefix;
      setText(row.prefixLabel, prefix ? `${prefix}:` : "");
      row.prefixLabel.classList.toggle("distinguishing", distinguishingPrefixes.has(iri));
      if (row.example?.value !== example?.value)
        row.exampleCell.replaceChildren(example?.type === "bnode" ? "blank node" : renderTerm(example));
      row.example = example;
      if (row.graphButton) row.graphButton.hidden = !hasLinks;
      setText(row.countCell, (areExact ? "" : "≥\u00a0") + count.toLocaleString("en"));
      rowsByIri.set(iri, row);
    }
    this.rowsByIri = rowsByIri;
    const elements = [...rowsByIri.values()].map(row => row.element);
    arrangeChildren(this.body, elements);
  }

  createRow(iri) {
    const link = renderResourceLink(iri);
    const row = {
      knownPrefix: prefixesByNamespace().get(splitIri(iri)[0]),
      prefixLabel: el("small"),
      countCell: el("td", { class: "number" }),
      exampleCell: el("td", { class: "example" }),
    };
    const subscribeButton = button("View live", () => this.onSubscribe(iri), {
      class: "quiet",
      "aria-label": `View live: ${shortName(iri)}`,
    });
    if (this.onViewGraph) {
      const label = `View as a graph: ${shortName(iri)}`;
      row.graphButton = iconButton("Waypoints", label, () => this.onViewGraph(iri), { class: "quiet graph-button" });
    }
    row.element = el(
      "tr",
      {},
      el("td", {}, el("div", { class: "term" }, row.prefixLabel, link)),
      row.countCell,
      row.exampleCell,
      el("td", { class: "action" }, row.graphButton, subscribeButton),
    );
    return row;
  }
}
