// Colors for link delays. The bands are fixed, so that a color means the same in every overlay.

import { el } from "./ui/dom.js";

// Upper bounds of the one-way delay, in milliseconds
const BAND_LIMITS_MS = [2, 10, 30, 60, 100, Infinity];

/** Return the CSS class for a delay, which is null if it has not been measured. */
export function bandClass(delayMs) {
  return delayMs === null ? "unmeasured" : `b${BAND_LIMITS_MS.findIndex(limit => delayMs <= limit)}`;
}

export function formatDelay(delayMs) {
  if (delayMs === null || delayMs === undefined) return "\u2013";
  return `${delayMs < 10 ? Number(delayMs.toPrecision(2)) : Math.round(delayMs)} ms`;
}

export function createLegend() {
  const items = BAND_LIMITS_MS.map((limit, index) => {
    const lowerLimit = BAND_LIMITS_MS[index - 1];
    const text =
      limit === Infinity ? `over ${lowerLimit} ms` : `${index ? `${lowerLimit}\u2013` : "up to "}${limit} ms`;
    return el("li", {}, el("span", { class: `swatch band b${index}`, "aria-hidden": "true" }), text);
  });
  return el(
    "div",
    { class: "bands" },
    el("span", { id: "bands" }, "One-way link delay:"),
    el("ul", { class: "legend", "aria-labelledby": "bands" }, ...items),
    el("p", { class: "muted" }, "Larger nodes have more consumers. A ring marks a publisher."),
  );
}
