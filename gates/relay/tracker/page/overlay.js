// The tracker's page: a list of its streams, and a diagram of one stream's overlay. It polls while it is visible.

import { announce } from "./ui/announce.js";
import { el, statusLine } from "./ui/dom.js";
import { createLegend, formatDelay } from "./overlay_bands.js";
import { NodeDetails, NodeTable } from "./overlay_details.js";
import { OverlayDiagram } from "./overlay_diagram.js";
import { MAX_NODES, buildGraph } from "./overlay_graph.js";
import { getJson, hasToken, tokenEvents } from "./overlay_requests.js";
import { createTokenForm } from "./overlay_token.js";
import { createThemeSwitch } from "./ui/theme.js";

const POLL_INTERVAL_MS = 2000;
const formatInteger = new Intl.NumberFormat("en").format;

const status = statusLine("state");
const streamSelect = el("select", { id: "stream", on: { change: () => selectStream(streamSelect.value) } });
const tokenForm = createTokenForm();
const cards = el("dl", { class: "cards" });
const nodeDetails = new NodeDetails();
const nodeTable = new NodeTable();
const diagram = new OverlayDiagram(node => nodeDetails.show(node, graph));
const groupingNote = el("p", { class: "muted", hidden: true });
const emptyNote = el(
  "p",
  { class: "muted", id: "no-streams" },
  "No stream has an overlay yet. One appears when the first relay joins.",
);
const scene = el(
  "div",
  { class: "scene" },
  el("figure", { class: "card" }, diagram.element, el("figcaption", {}, createLegend(), groupingNote)),
  el("div", { class: "side" }, cards, nodeDetails.element),
);
const collectingNote = el(
  "p",
  { class: "muted", id: "collecting", hidden: true },
  "The tracker is waiting for all relays to report their links. Until then it changes no links, and shows only the reported ones.",
);
const overlayView = el("div", { hidden: true }, collectingNote, scene, nodeTable.element);

let streamNames = [];
let selectedStream = streamFromUrl();
let graph = null;
let drawnKey = "";
let pollTimer = null;
let activeLoopId = 0; // a polling loop ends when this changes

document.querySelector("header").append(createThemeSwitch());
document
  .querySelector("main")
  .append(
    el("div", { class: "tools" }, el("label", { for: "stream" }, "Stream"), streamSelect, status.element),
    tokenForm.element,
    emptyNote,
    overlayView,
  );
tokenEvents.addEventListener("change", restartPolling);
addEventListener("hashchange", () => selectStream(streamFromUrl()));
document.addEventListener("visibilitychange", () => {
  if (!document.hidden) restartPolling();
});
restartPolling();

/** Return the stream name in the URL's fragment, or null if it is empty or malformed. */
function streamFromUrl() {
  try {
    return decodeURIComponent(location.hash.slice(1)) || null;
  } catch {
    return null;
  }
}

function selectStream(stream) {
  if (stream === selectedStream || stream === null) return;
  selectedStream = stream;
  history.replaceState(null, "", `#${encodeURIComponent(stream)}`);
  restartPolling();
}

function restartPolling() {
  clearTimeout(pollTimer);
  activeLoopId += 1;
  poll(activeLoopId);
}

async function poll(loopId) {
  if (!document.hidden) await refresh(loopId);
  if (loopId === activeLoopId) pollTimer = setTimeout(poll, POLL_INTERVAL_MS, loopId);
}

async function refresh(loopId) {
  try {
    const { streams } = await getJson("/streams");
    if (loopId !== activeLoopId) return;
    setStreamOptions(streams.map(({ stream }) => stream).sort());
    if (selectedStream !== null && streamNames.includes(selectedStream)) {
      const encodedName = encodeURIComponent(selectedStream);
      const [topology, latency] = await Promise.all([
        getJson(`/topology/${encodedName}`),
        getJson(`/latency?stream=${encodedName}`).catch(() => ({})),
      ]);
      if (loopId === activeLoopId) showOverlay(topology, latency);
    }
    status.show("");
    tokenForm.setVisible(hasToken());
  } catch (error) {
    if (loopId !== activeLoopId) return;
    if (error.status === 401 || error.status === 403) tokenForm.setVisible(true);
    overlayView.hidden = true;
    emptyNote.hidden = true;
    drawnKey = "";
    status.show(error.status ? error.message : "the tracker is not reachable", true);
  }
}

function setStreamOptions(names) {
  if (names.join("\n") !== streamNames.join("\n")) {
    streamNames = names;
    streamSelect.replaceChildren(...names.map(name => el("option", { value: name }, name)));
  }
  if (!streamNames.includes(selectedStream)) selectedStream = streamNames.at(0) ?? null;
  if (selectedStream !== null) streamSelect.value = selectedStream;
  emptyNote.hidden = streamNames.length > 0;
  overlayView.hidden = streamNames.length === 0;
  streamSelect.parentElement.classList.toggle("empty", streamNames.length === 0);
}

/** Update the cards, and redraw the diagram if the topology has changed. */
function showOverlay(topology, latency) {
  collectingNote.hidden = topology.collecting !== true;
  const key = JSON.stringify([selectedStream, topology.nodes]);
  updateCards(latency);
  if (key === drawnKey) return;
  drawnKey = key;
  const previousNodeCount = graph?.stream === selectedStream ? graph.total.nodes : null;
  graph = { ...buildGraph(topology), stream: selectedStream };
  diagram.show(graph);
  nodeTable.show(topology);
  groupingNote.hidden = !graph.isGrouped;
  groupingNote.textContent = `More than ${MAX_NODES} nodes: each circle is a region, and each line all links between two regions.`;
  updateCards(latency);
  if (previousNodeCount !== null && previousNodeCount !== graph.total.nodes) {
    announce(`${selectedStream}: ${graph.total.nodes} nodes`);
  }
}

function updateCards(latency) {
  if (!graph) return;
  const measured = latency.pairs ? latency : {}; // without connected pairs the delay is unknown, not 0 ms
  const { nodes, links, consumers } = graph.total;
  const cardElements = [
    ["Nodes", formatInteger(nodes)],
    ["Links", formatInteger(links)],
    ["Consumers", formatInteger(consumers)],
    ["Mean delay", formatDelay(measured.mean_ms)],
    ["p99 delay", formatDelay(measured.p99_ms)],
    ["Maximum hops", measured.diameter_hops ?? "\u2013"],
  ].map(([title, value]) => el("div", {}, el("dt", {}, title), el("dd", {}, String(value))));
  if (cards.textContent !== cardElements.map(card => card.textContent).join("")) cards.replaceChildren(...cardElements);
}
