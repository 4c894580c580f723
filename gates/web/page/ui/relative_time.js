// Times that read "12 min ago". One timer keeps all of them current.

import { button, el, setText } from "./dom.js";
import { formatAge, formatDateTime } from "./format.js";
import { showToast } from "./toast.js";

const REFRESH_INTERVAL_MS = 10_000;

/** Render the age of a time, with the exact time as its tooltip. */
export function renderAge(timestamp) {
  const attributes = { class: "relative", datetime: new Date(timestamp).toISOString() };
  return el("time", { ...attributes, title: formatDateTime(timestamp) }, formatAge(timestamp));
}

/** Render the age of a time as a button. A phone has no tooltips, so a tap shows the exact time. */
export function renderRelativeTime(timestamp) {
  const exactText = formatDateTime(timestamp);
  return button(renderAge(timestamp), () => showToast(exactText), { class: "text", title: exactText });
}

function refreshTimes() {
  for (const time of document.querySelectorAll("time.relative")) setText(time, formatAge(Date.parse(time.dateTime)));
}

setInterval(refreshTimes, REFRESH_INTERVAL_MS);
document.addEventListener("visibilitychange", refreshTimes); // a phone stops the timers of a page in the background
