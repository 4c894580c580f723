// The page for an empty dataset: what the broker does, two ways to start, and the URLs for clients.

import { paths } from "../api/settings.js";
import { copyButton } from "../ui/clipboard.js";
import { el, svg, toolRow } from "../ui/dom.js";
import { icon } from "../ui/icons.js";

const FEATURES = [
  [
    "Upload",
    "Publish",
    "Receive your devices’ messages over MQTT or HTTP, drop an RDF, CSV, XLSX, JSON or Parquet file on this page, or send SPARQL updates.",
  ],
  ["Radio", "Subscribe", "Turn on Live for a query. The broker sends the rows that each update adds and removes."],
  ["LayoutDashboard", "Share", "Pin numbers, charts, maps and tables to a dashboard, and send it as one link."],
];

/** Create the list of the broker's endpoint URLs. */
export function createEndpointList() {
  const endpoints = [
    ["Query", location.origin, paths.query],
    ["Update", location.origin, paths.update],
    ["Subscribe", location.origin.replace("http", "ws"), paths.subscribe],
    ["Graph Store", location.origin, paths.graphs],
  ]
    .filter(([, , path]) => path)
    .map(([name, origin, path]) =>
      el(
        "div",
        {},
        el("dt", {}, name),
        el(
          "dd",
          {},
          el("code", {}, origin + path),
          copyButton("Copy", () => origin + path, { class: "quiet", "aria-label": `Copy the ${name} URL` }),
        ),
      ),
    );
  return el("dl", { class: "welcome-endpoints" }, ...endpoints);
}

/** Create the welcome page around the buttons that start the sample and import a file. */
export function createWelcome(sampleButton, importButton) {
  return el(
    "div",
    { class: "welcome data-stack" },
    el(
      "div",
      { class: "card welcome-hero" },
      el(
        "div",
        {},
        el("h3", {}, "Query once. See every change."),
        el(
          "p",
          {},
          "Triplewire is a SPARQL event broker. It stores RDF data, and notifies you the moment the results of a query change.",
        ),
        toolRow(sampleButton, importButton),
        el(
          "small",
          {},
          "The dataset is empty. The sample adds six simulated weather stations, which you can remove at any time.",
        ),
      ),
      drawIllustration(),
    ),
    el(
      "div",
      { class: "welcome-features" },
      ...FEATURES.map(([iconName, title, text]) =>
        el("div", { class: "card" }, el("h3", {}, icon(iconName), title), el("p", { class: "muted" }, text)),
      ),
    ),
    el("div", { class: "card" }, el("h3", {}, "Endpoints"), createEndpointList()),
  );
}

function drawIllustration() {
  const line = "M0 96 C25 96 30 70 55 72 S85 92 110 80 S140 42 170 50 S205 76 235 56 S275 22 300 24";
  return el(
    "div",
    { class: "welcome-illustration", "aria-hidden": "true" },
    el("code", {}, "SELECT ?time ?value WHERE { … }"),
    toolRow(el("strong", { class: "spacer" }, "21.4 °C"), el("span", { class: "badge success" }, "Live")),
    svg(
      "svg",
      { viewBox: "0 10 308 110" },
      svg("path", { class: "area", d: `${line} V120 H0 Z` }),
      svg("path", { class: "line", d: line }),
      svg("circle", { cx: 300, cy: 24, r: 4.5 }),
    ),
  );
}
