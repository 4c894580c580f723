// The health indicator in the sidebar.

import { setText } from "../ui/dom.js";
import { authorizationHeader, hasToken, session } from "../api/session.js";
import { paths } from "../api/settings.js";

const POLL_INTERVAL_MS = 5000;
const PERSISTENCE_SECTIONS = ["journal", "endpoint", "following"]; // the data is on disk, or on another server

/** Show the broker's health in an element and keep it current. `onResponse` gets whether the broker uses tokens. */
export function pollHealth(element, onResponse) {
  const refresh = () => refreshHealth(element, onResponse);
  session.addEventListener("change", refresh);
  setInterval(() => {
    if (!document.hidden) refresh();
  }, POLL_INTERVAL_MS);
  refresh();
}

async function refreshHealth(element, onResponse) {
  const show = (text, isError) => {
    setText(element, text);
    element.classList.toggle("error", isError);
  };
  try {
    const health = await (await fetch(paths.health, { headers: authorizationHeader() })).json();
    const hasDetails = "updates" in health; // a secured broker sends them to administrators only
    show(health.status === "ok" ? "Broker online" : `Broker ${health.status}`, health.status !== "ok");
    document.getElementById("in-memory").hidden = !hasDetails || PERSISTENCE_SECTIONS.some(name => name in health);
    onResponse(!hasDetails || hasToken());
  } catch {
    show("Broker offline", true);
  }
}
