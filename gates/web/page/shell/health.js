// The health indicator in the sidebar.

import { setText } from "../ui/dom.js";
import { connection, isReconnecting } from "../api/client.js";
import { describePasswordProxy, isLoginChallenge } from "../api/login_requests.js";
import { fetchAsUser, hasToken, session } from "../api/session.js";
import { paths } from "../api/settings.js";

const POLL_INTERVAL_MS = 5000;
const TIMEOUT_MS = 15_000;
const PERSISTENCE_SECTIONS = ["journal", "endpoint", "following"]; // the data is on disk, or on another server

let requestCount = 0;
let lastShownRequest = 0; // a request that hangs must not overwrite a later one

/** Show the broker's health in an element and keep it current. */
export function pollHealth(element) {
  const refresh = () => refreshHealth(element);
  session.addEventListener("change", refresh);
  connection.addEventListener("change", () => {
    if (isReconnecting() && !element.classList.contains("error")) showHealth(element, "Reconnecting", true);
    refresh();
  });
  setInterval(() => {
    if (!document.hidden) refresh();
  }, POLL_INTERVAL_MS);
  refresh();
}

function showHealth(element, text, isError) {
  setText(element, text);
  element.classList.toggle("error", isError);
}

async function refreshHealth(element) {
  const request = (requestCount += 1);
  const show = (text, isError) => {
    if (request < lastShownRequest) return;
    lastShownRequest = request;
    showHealth(element, text, isError);
  };
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const response = await fetchAsUser(paths.health, { redirect: "manual", signal });
    // A login of which the broker knows nothing is not checked otherwise.
    if (!hasToken() && (isLoginChallenge(response) || response.status === 403))
      session.dispatchEvent(new Event("unauthorized"));
    if (describePasswordProxy(response)) return show("Blocked by a proxy", true);
    const health = await response.json();
    if (!health.status) return show("Access refused", true);
    const hasDetails = "updates" in health; // a secured broker sends them to administrators only
    if (health.status !== "ok") show(`Broker ${health.status}`, true);
    else show(isReconnecting() ? "Reconnecting" : "Broker online", isReconnecting());
    document.getElementById("in-memory").hidden = !hasDetails || PERSISTENCE_SECTIONS.some(name => name in health);
  } catch {
    show("Broker offline", true);
  }
}
