// What happens when a login ends, so that the next person at this browser sees nothing of it.
//
// - Results, labels and all other state in memory go with a reload of the page.
// - The browser's storage has a separate part for each user. Only the user's own work remains in it.
// - Each entry of the browser's history names its user, and is blanked when anybody else arrives at it.
// - A note in sessionStorage tells the reloaded page why the login ended, and where the same user may continue.

import { hasToken, session, userId } from "../api/session.js";
import { el } from "../ui/dom.js";
import { currentRoute, recordRoute, setRouteOwner } from "../ui/router.js";
import { closeStorage, openUserStorage } from "../ui/storage.js";

const NOTE_KEY = "triplewire-ended-login";
const LOGIN_TAB_ID = "login";
const DASHBOARDS_TAB_ID = "dashboards";
const RETRY_MS = 2000;
const TIMEOUT_MS = 15_000;

let owner = null; // the user whose views the page shows
let hiddenRoute = null; // the route that was blanked in this load of the page

/** Return the { reason, owner, route } of the login that ended last in this window. Any member may be missing. */
export function readEndedLogin() {
  try {
    return JSON.parse(sessionStorage.getItem(NOTE_KEY)) ?? {};
  } catch {
    return {};
  }
}

function writeEndedLogin(note) {
  try {
    if (note === null) sessionStorage.removeItem(NOTE_KEY);
    else sessionStorage.setItem(NOTE_KEY, JSON.stringify(note));
  } catch {
    /* without the note, the user starts at the first tab */
  }
}

/** Leave the public views for the login form. The route stays, so the user continues there. */
export function openLoginForm() {
  writeEndedLogin({ reason: "login" });
  if (!readEndedLogin().reason) blankRoute();
  location.reload();
}

/** Return whether the page has to show the login form even if there are public views, as after the end of a login. */
export function expectsLogin() {
  const { id, state } = currentRoute();
  return Boolean(readEndedLogin().reason || state?.owner) || id === LOGIN_TAB_ID;
}

/** While logged out, clear the URL if it belongs to a user. It is restored when that user logs in. */
export function hideUsersRoute() {
  const { id, parameters, state } = currentRoute();
  if (!state?.owner) return;
  hiddenRoute = { id, parameters, state };
  // A wall display must find its dashboard again. Other views' parameters can contain data, and are not stored.
  const route = id === DASHBOARDS_TAB_ID ? { id, parameters: String(parameters), state } : { id };
  writeEndedLogin({ ...readEndedLogin(), owner: state.owner, route });
  blankRoute();
}

/** Give the storage and the history to the user who is now logged in. Call this before any view is created. */
export function adoptUser() {
  owner = userId();
  if (owner !== null) openUserStorage(owner);
  const note = readEndedLogin();
  writeEndedLogin(null);
  const route = hiddenRoute ?? note.route;
  setRouteOwner(owner);
  const { id } = currentRoute(); // empty after a detour through a login page
  const mayReturn = route && note.owner === owner && route.id !== LOGIN_TAB_ID;
  if (mayReturn && ["", LOGIN_TAB_ID].includes(id)) recordRoute(route.id, route, true);
  else if (id === LOGIN_TAB_ID) recordRoute("", {}, true);
  claimRoute();
}

/** Assign the current history entry to the user. Clear it first if it belongs to another user. */
function claimRoute() {
  const previousOwner = history.state?.owner;
  if (previousOwner && previousOwner !== owner) recordRoute("", {}, true);
  else if (owner !== null) history.replaceState({ ...history.state, owner }, "");
}

function blankRoute() {
  history.replaceState(null, "", `#${LOGIN_TAB_ID}`);
}

/** Return whether a reload would get the page, or a proxy's login page, and not an error. */
async function isPageReachable() {
  const options = { cache: "no-store", redirect: "manual", signal: AbortSignal.timeout(TIMEOUT_MS) };
  const response = await fetch(location.pathname, options).catch(() => null);
  return response !== null && response.status < 500;
}

/** Reload the page. While the broker is down, show a note in place of the views, because an error page would stay. */
async function reloadWhenReachable(title) {
  if (!(await isPageReachable())) {
    const text = "The broker does not respond. This page continues by itself when the broker is back.";
    const note = el("div", { class: "empty-state", role: "alert" }, el("h1", {}, title), el("p", {}, text));
    document.title = title;
    document.body.replaceChildren(el("main", { class: "offline-page" }, note));
    document.body.hidden = false;
    do await new Promise(resolve => setTimeout(resolve, RETRY_MS));
    while (!(await isPageReachable()));
  }
  location.reload();
}

/** Reload the page when the login ends or shrinks, and keep each user away from the others' entries in the history. */
export function installLoginEnd() {
  addEventListener("popstate", () => (owner === null && !hasToken() ? hideUsersRoute() : claimRoute()));
  session.addEventListener("logout", async ({ detail: { reason, finished } }) => {
    document.body.hidden = true;
    closeStorage();
    await finished; // the views have also handled the event by then
    if (owner !== null) {
      writeEndedLogin({ reason, owner });
      if (reason === "expiry") hideUsersRoute();
      else blankRoute();
    }
    reloadWhenReachable(reason === "logout" ? "You are logged out" : "Your login has ended");
  });
  session.addEventListener("restrict", () => {
    document.body.hidden = true;
    reloadWhenReachable("Your access has changed");
  });
  // The back button can revive a page as it was left, although the login may have ended since.
  addEventListener("pagehide", ({ persisted }) => {
    if (persisted && owner !== null) document.body.hidden = true;
  });
  addEventListener("pageshow", ({ persisted }) => persisted && document.body.hidden && location.reload());
}
