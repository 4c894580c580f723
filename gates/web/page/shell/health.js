// The health indicator in the sidebar.

import { setText } from "../ui/dom.js";
import { describePasswordProxy, isLoginChallenge } from "../api/login_requests.js";
import { authorizationHeader, hasToken, session } from "../api/session.js";
import { paths } from "../api/settings.js";

const POLL_INTERVAL_MS = 5000;
const PERSISTENCE_SECTIONS = ["journal", "endpoint", "following"]; // the data is on disk, or on another server

/** Show the broker's health in an element and keep it current. */
export function pollHealth(element) {
  const refresh = () => refreshHealth(element);
  session.addEventListener("change", refresh);
  setInterval(() => {
    if (!document.hidden) refresh();
  }, POLL_INTERVAL_MS);
  refresh();
}

async function refreshHealth(element) {
  const show = (text, isError) => {
    setText(element, text);
    element.classList.toggle("error", isError);
  };
  try {
    const response = await fetch(paths.health, { headers: authorizationHeader(), redirect: "manual" });
    // A login of which the broker knows nothing is not checked otherwise.
    if (!hasToken() && (isLoginChallenge(response) || response.status === 403))
      session.dispatchEvent(new Event("unauthorized"));
    if (describePasswordProxy(response)) return show("Blocked by a proxy", true);
    const health = await response.json();
    if (!health.status) return show("Access refused", true);
    const hasDetails = "updates" in health; // a secured broker sends them to administrators only
    show(health.status === "ok" ? "Broker online" : `Broker ${health.status}`, health.status !== "ok");
    document.getElementById("in-memory").hidden = !hasDetails || PERSISTENCE_SECTIONS.some(name => name in health);
  } catch {
    show("Broker offline", true);
  }
}
