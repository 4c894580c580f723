// The page's login: its access token, and the session from which it gets new tokens.
//
// The token is held only in this module's memory. The session is a cookie that scripts cannot read, and that only the
// broker's session endpoints accept. The page exchanges it for a token when it loads, and before each token expires.

import { loadValue, saveValue } from "../ui/storage.js";
import { paths } from "./settings.js";

const SCOPES = ["query", "subscribe", "update", "publish", "admin"];
const RENEWAL_FRACTION = 0.75; // of a token's lifetime
const RETRY_MS = 5000;
const REQUEST_TIMEOUT_MS = 15_000;
const MAX_TIMER_MS = 2 ** 31 - 1;
const PENDING_LOGOUT_KEY = `pending-logout:${paths.session}`;

/** The current { token, name, scopes, role, writableGraphs, hasSession }, or null. Null members mean no known limit. */
let login = null;
let renewalTimer = null;
let renewal = null; // the promise of the running renewal
let renewalStartedAt = 0;
let renewalDueAt = 0;
let wasRefused = false; // whether the broker has refused the current token
let generation = 0; // rises when the user logs in or out, which outdates a running renewal
const otherWindows = new BroadcastChannel(`triplewire-session:${paths.session}`);

/**
 * Source of these events:
 *
 * - "change": the user or the rights have changed, or a token that the broker refused was replaced.
 * - "renew": the token was replaced in time, and nothing else has changed.
 * - "expire": the session has expired or was revoked. "change" follows.
 * - "logout": the user logged out, so subscriptions must stop. "change" follows.
 * - "unauthorized": the broker rejected a request that had no valid token.
 */
export const session = new EventTarget();

export const hasToken = () => login !== null;
export const clientName = () => login?.name ?? "";
/** Return "viewer" or "editor" for a person who signed in with a link, and otherwise null. */
export const invitedRole = () => login?.role ?? null;
export const authorizationHeader = () => (login === null ? {} : { Authorization: `Bearer ${login.token}` });
/** Return the token as the member of a WebSocket message. */
export const authorizationMember = () => (login === null ? {} : { authorization: `Bearer ${login.token}` });

/** Return whether the client has a scope, such as "update". If that is unknown, return true: the broker decides. */
export const may = scope => login?.scopes?.includes(scope) ?? true;
/** Return whether the client may change a graph, in the same way. The default graph is "". */
export const mayWriteGraph = iri => may("update") && (login?.writableGraphs?.includes(iri) ?? true);

/** Start a session with a client's secret, which is not retained. */
export const logIn = (clientId, secret) => startSession({ client_id: clientId, client_secret: secret });
/** Start a session with the code of a sign-in link, which uses the link up. */
export const acceptInvitation = code => startSession({ invitation: code });

/** Continue the browser's session, if it has one. If the broker does not respond, keep trying in the background. */
export async function resumeSession() {
  if (!paths.session) return;
  await (loadValue(PENDING_LOGOUT_KEY) ? endSession() : renew());
}

/** Use a token from elsewhere for all further requests. It is neither renewed nor stored. */
export function setToken(token) {
  const { client_id: clientId, azp, username, sub, scope } = readClaims(token);
  const scopes = SCOPES.filter(name => String(scope).split(" ").includes(name));
  const name = String(clientId ?? username ?? azp ?? sub ?? "");
  replaceLogin({ token, name, scopes: scopes.length ? scopes : null });
  emit("change");
}

/** Forget the token, and end the session in all windows of this browser. */
export async function logOut() {
  const token = login?.hasSession ? login.token : "";
  clearLogin("logout");
  if (!paths.session) return;
  otherWindows.postMessage("logout");
  await endSession(token);
}

async function startSession(fields) {
  if (!paths.session)
    throw new Error(
      "this broker issues no tokens: use one from its identity provider, or reload the page if its settings have changed",
    );
  const grant = await post("start", fields);
  saveValue(PENDING_LOGOUT_KEY, null); // the broker has ended the previous session
  useGrant(grant);
  emit("change");
  otherWindows.postMessage("login");
}

/** End the session at the broker. Only the broker can delete the cookie, so a failure is retried, also after a reload. */
async function endSession(token = "") {
  saveValue(PENDING_LOGOUT_KEY, true);
  try {
    await post("end", { token });
    saveValue(PENDING_LOGOUT_KEY, null);
  } catch {
    setTimeout(() => loadValue(PENDING_LOGOUT_KEY) && endSession(token), RETRY_MS);
  }
}

function renew() {
  renewal ??= fetchNewToken().finally(() => {
    renewal = null;
  });
  return renewal;
}

async function fetchNewToken() {
  const startGeneration = generation;
  renewalStartedAt = Date.now();
  const grant = await post("renew").catch(error => (error.status === 400 ? null : undefined));
  if (generation !== startGeneration) return;
  if (grant === undefined) return scheduleRenewal(RETRY_MS); // the broker is restarting, or the network is down
  if (grant === null) {
    if (!hasToken()) return;
    clearLogin("expire");
    return emit("unauthorized");
  }
  if (hasToken() && grant.client_id !== login.name) clearLogin("logout"); // another window has logged in
  const describeRights = () => JSON.stringify({ ...login, token: null });
  const previousRights = wasRefused ? null : describeRights();
  useGrant(grant);
  emit(describeRights() === previousRights ? "renew" : "change");
}

function scheduleRenewal(delayMs) {
  clearTimeout(renewalTimer);
  renewalDueAt = Date.now() + delayMs;
  renewalTimer = setTimeout(renew, Math.min(delayMs, MAX_TIMER_MS));
}

function useGrant({ access_token: token, client_id: name, scope, role, writable_graphs: writableGraphs, expires_in }) {
  replaceLogin({ token, name, scopes: scope.split(" "), role, writableGraphs, hasSession: true });
  scheduleRenewal(expires_in * 1000 * RENEWAL_FRACTION);
}

function replaceLogin(newLogin) {
  clearTimeout(renewalTimer);
  login = newLogin;
  wasRefused = false;
  generation += 1;
}

function clearLogin(eventType) {
  replaceLogin(null);
  emit(eventType);
  emit("change");
}

function emit(eventType) {
  session.dispatchEvent(new Event(eventType));
}

/** Send a form to a session endpoint. Return its JSON, or null for a response without content. */
async function post(action, fields = {}) {
  const response = await fetch(`${paths.session}/${action}`, {
    method: "POST",
    body: new URLSearchParams(fields),
    keepalive: action === "end", // the user may close the window right after logging out
    signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
  });
  if (response.ok) return response.status === 204 ? null : response.json();
  const { error_description: description } = await response.json().catch(() => ({}));
  const { status } = response;
  throw Object.assign(new Error(description ?? `the broker responded with status ${status}`), { status });
}

/** Read the claims of a JWT (RFC 7519), for display only. Return {} for any other token. */
function readClaims(jwt) {
  try {
    const payload = atob(jwt.split(".")[1].replaceAll("-", "+").replaceAll("_", "/"));
    const bytes = Uint8Array.from(payload, character => character.charCodeAt(0));
    return JSON.parse(new TextDecoder().decode(bytes)) ?? {};
  } catch {
    return {};
  }
}

// A token can expire while the device sleeps, or be revoked. The session then gives a new one, or turns out to be over.
session.addEventListener("unauthorized", () => {
  if (!login?.hasSession || wasRefused) return;
  wasRefused = true;
  scheduleRenewal(renewalStartedAt + RETRY_MS - Date.now());
});

otherWindows.onmessage = ({ data }) => {
  if (hasToken() && !login.hasSession) return;
  if (data === "login") renew();
  else if (hasToken()) clearLogin("logout");
  else replaceLogin(null); // stop any attempt to resume the session
};

// Timers stand still while a phone sleeps.
document.addEventListener("visibilitychange", () => {
  if (!document.hidden && login?.hasSession && Date.now() >= renewalDueAt) renew();
});
