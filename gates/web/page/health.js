// The health indicator in the page's header.

import { pluralize, setText } from "./dom.js";
import { authorizationHeader, hasToken, session } from "./session.js";
import { paths } from "./settings.js";

const POLL_INTERVAL_MS = 5000;

/** Show the broker's health in an element and keep it current. `onResponse` gets whether the broker uses tokens. */
export function pollHealth(element, onResponse) {
  const refresh = () => refreshHealth(element, onResponse);
  session.addEventListener("change", refresh);
  setInterval(() => { if (!document.hidden) refresh(); }, POLL_INTERVAL_MS);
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
    const details = hasDetails ? `: ${pluralize(health.subscriptions, "subscription")}, ${pluralize(health.updates, "update")}` : "";
    show(health.status + details, health.status !== "ok");
    onResponse(!hasDetails || hasToken());
  } catch {
    show("not reachable", true);
  }
}
