// The page's login: who the user is, what the user may do, and the token that proves it. There are three kinds.
//
// - A session is a cookie that scripts cannot read, and that only the broker's session endpoints accept. The page
//   exchanges it for a token when it loads, and before each token expires.
// - A pasted token is not renewed.
// - An outer login is that of a proxy or a host application. The page has no token, and the browser's cookies admit its
//   requests. A broker without authentication counts as an outer login without a name.
//
// If the broker has public data, the page can also be anonymous. Logging in then counts as a change of user.
//
// A token is held only in this module's memory. The page asks the broker regularly whether the login still holds.
//
// One load of the page serves one user. When the login ends or the user changes, this module emits "logout" and accepts
// no other login, and the shell reloads the page. It also does that when a right to read is withdrawn. So no view or
// cache has to forget what it has shown.

import { loadBrowserValue, saveBrowserValue } from "../ui/storage.js";
import { ConnectionError, awaitNetwork } from "./connection_error.js";
import { fetchJson } from "./login_requests.js";
import { brokerUrl, paths } from "./settings.js";

const RENEWAL_FRACTION = 0.75; // of a token's lifetime
const RETRY_MS = 5000;
const CHECK_INTERVAL_MS = 5000;
const MAX_TIMER_MS = 2 ** 31 - 1;
const NOBODY = "nobody"; // who has authenticated an anonymous caller
const PENDING_LOGOUT_KEY = `pending-logout:${paths.session}`;

/**
 * The current { name, authenticatedBy, token, hasSession, scopes, role, writableGraphs, runnableUpdates, streams },
 * or null. A missing right means no known limit.
 */
let login = null;
let lastReadRights; // { readableGraphs, streams } as the broker has last said: each is a list, or null for all
let hasEnded = false;
let renewalTimer = null;
let renewalDueAt = Infinity;
let renewal = null; // the promise of the running renewal
let renewalStartedAt = 0;
let isChecking = false;
let wasRefused = false; // whether the broker has refused the current token
let generation = 0; // rises when the login is replaced, which outdates a running renewal or check
const otherWindows = new BroadcastChannel(`triplewire-session:${brokerUrl}`);

/**
 * Source of these events:
 *
 * - "change": the user has logged in, the rights have changed, or a token that the broker refused was replaced.
 * - "renew": the token was replaced in time, and nothing else has changed.
 * - "logout": the login is over. The `detail` has the `reason`, which is "logout", "expiry" or "other-user", and the
 *   promise `finished`, which resolves when the page may be reloaded.
 * - "restrict": the user may no longer read a graph or a stream, so the shell reloads the page.
 * - "unauthorized": a request was rejected for lack of a valid login.
 */
export const session = new EventTarget();

/** Return whether the broker serves the page's requests, with or without a login. */
export const isAdmitted = () => login !== null;
/** Return whether the user is logged in, with a token or with an outer login in its place. */
export const hasToken = () => Boolean(login?.name);
/** Return whether the page has only the rights that a broker with authentication gives to everybody. */
export const isAnonymous = () => login?.authenticatedBy === NOBODY;
/** Return whether the page sends a token itself. */
export const hasOwnToken = () => Boolean(login?.token);
export const clientName = () => login?.name ?? "";
/** Return a text that identifies the user, or null if there is none. */
export const userId = () => identify(login);
/** Return "viewer", "editor" or "admin" for a person who signed in with a link, and otherwise null. */
export const invitedRole = () => login?.role ?? null;
export const currentToken = () => login?.token;

/** Return whether the client has a scope, such as "update". If that is unknown, return true: the broker decides. */
export const may = scope => login?.scopes?.includes(scope) ?? true;
/** Return whether the client may change a graph, in the same way. The default graph is "". */
export const mayWriteGraph = iri => may("update") && (login?.writableGraphs?.includes(iri) ?? true);
/** Return whether the client may run a named update without the scope "update", in the same way. */
export const mayRun = name => login?.runnableUpdates?.includes(name) ?? true;
/** Return whether the client may consume any stream, in the same way. */
export const mayConsumeStreams = () => may("subscribe") && invitedRole() === null && login?.streams?.length !== 0;

/**
 * Send a request with the user's token, and return the response. Throw a ConnectionError if there is none.
 *
 * A token can expire while the device sleeps or the network is down. The request is then repeated with the session's
 * next token. So a view gets the status 401 only if that does not help, and need not care about renewals.
 */
export async function fetchAsUser(url, { headers, ...options } = {}) {
  const send = () => awaitNetwork(fetch(url, { ...options, headers: { ...headers, ...createHeader(login?.token) } }));
  const firstToken = login?.token;
  let response = await send();
  if (response.status === 401 && login?.hasSession) {
    if (login.token === firstToken) await renew();
    if (login?.token === firstToken) throw new ConnectionError("the login could not be renewed yet");
    if (login) response = await send();
  }
  if (response.status === 401) emit("unauthorized");
  return response;
}

/** Start a session with a client's secret, which is not retained. */
export const logIn = (clientId, secret) => startSession({ client_id: clientId, client_secret: secret });
/** Start a session with the code of a sign-in link, which uses the link up. */
export const acceptInvitation = code => startSession({ invitation: code });

/** Continue the browser's session, if it has one. Until the user is logged in, keep trying in the background. */
export async function resumeSession() {
  if (!paths.session) return;
  if (loadBrowserValue(PENDING_LOGOUT_KEY)) await endSession();
  await renew();
}

/**
 * Use the outer login, or with `mayBeAnonymous` the public rights. Throw the broker's error if there is neither, or if
 * the broker does not respond. That error has `isPublic` if there are public rights.
 */
export async function resumeOuterLogin(mayBeAnonymous) {
  const identity = await fetchIdentity().catch(error => {
    // A proxy or an application may pass only the paths that it knows.
    if (paths.session || ![403, 404].includes(error.status)) throw error;
    return { name: null, isUncheckable: true };
  });
  if (isAdmitted()) return;
  if (identity.authenticatedBy === NOBODY && !mayBeAnonymous) throw createLoginError({ isPublic: true });
  useLogin(identity);
  if (hasToken()) otherWindows.postMessage("login");
}

/** Use a token from elsewhere for all further requests. It is neither renewed nor stored. Throw if it is refused. */
export async function setToken(token) {
  const identity = await fetchIdentity(token);
  // The token would not survive the reload that a change of user needs.
  if (isAdmitted() && identify(identity) !== userId()) throw new Error("this token is another user's: log out first");
  clearTimeout(renewalTimer);
  wasRefused = true; // the previous token may have been
  useLogin({ ...identity, token });
}

/** End the login in all windows of this browser. */
export function logOut() {
  endLogin("logout", paths.session ? endSession() : null);
  otherWindows.postMessage("logout");
}

const identify = identity => (identity?.name ? `${identity.authenticatedBy}:${identity.name}` : null);
const createHeader = token => (token ? { Authorization: `Bearer ${token}` } : {});
const createLoginError = details => Object.assign(new Error("log in"), { status: 401, needsLogin: true }, details);
const emit = (eventType, detail = null) => session.dispatchEvent(new CustomEvent(eventType, { detail }));

/** Make `newLogin` the current login, or end the current one if the user has changed or may no longer read. */
function useLogin({ readableGraphs, ...newLogin }) {
  if (hasEnded) return;
  if (isAdmitted() && identify(newLogin) !== userId()) return endLogin("other-user");
  if (isAdmitted() && may("query") && !newLogin.scopes.includes("query")) return endLogin("expiry");
  followReadRights({ readableGraphs, streams: newLogin.streams });
  const describeRights = rights => JSON.stringify({ ...rights, token: null });
  const hasChanged = wasRefused || describeRights(newLogin) !== describeRights(login);
  if (!hasChanged && newLogin.token === login.token) return;
  login = newLogin;
  wasRefused = false;
  generation += 1;
  emit(hasChanged ? "change" : "renew");
}

/** Remember which graphs and streams the user may read, if that is known, and emit "restrict" if one was withdrawn. */
function followReadRights(rights) {
  if (rights?.readableGraphs === undefined) return;
  const previous = lastReadRights ?? rights;
  lastReadRights = rights;
  const hasShrunk = (before, now) => now && (!before || before.some(name => !now.includes(name)));
  if (["readableGraphs", "streams"].some(kind => hasShrunk(previous[kind], rights[kind]))) emit("restrict");
}

function endLogin(reason, finished = null) {
  if (hasEnded) return;
  hasEnded = true;
  login = null;
  generation += 1;
  clearTimeout(renewalTimer);
  emit("logout", { reason, finished });
}

// Checks

async function fetchIdentity(token = null) {
  const identity = await fetchJson(paths.whoami, { headers: createHeader(token) });
  const { name, authenticated_by: authenticatedBy, scopes, writable_graphs: writableGraphs, streams } = identity;
  if (authenticatedBy === NOBODY && !scopes.includes("query")) throw createLoginError(); // no view would work
  const { readable_graphs: readableGraphs, runnable_updates: runnableUpdates } = identity;
  return { name, authenticatedBy, scopes, readableGraphs, writableGraphs, runnableUpdates, streams };
}

/** Ask the broker whether the login still holds, and follow any change of the user or the rights. */
async function checkLogin() {
  if (isChecking || !isAdmitted() || login.isUncheckable) return;
  isChecking = true;
  const startGeneration = generation;
  const { token, hasSession } = login;
  const { identity, error } = await fetchIdentity(token).then(
    identity => ({ identity }),
    error => ({ error }),
  );
  isChecking = false;
  if (generation !== startGeneration) return;
  if (!error?.needsLogin) {
    if (hasSession) followReadRights(identity);
    else if (identity) useLogin({ ...identity, token });
  } else if (hasSession) {
    renew(); // the session gives a new token, or turns out to be over
  } else {
    endLogin("expiry");
  }
}

// Sessions

async function startSession(fields) {
  if (!paths.session)
    throw new Error(
      "this broker issues no tokens: use one from its identity provider, or reload the page if its settings have changed",
    );
  const grant = await post("start", fields);
  saveBrowserValue(PENDING_LOGOUT_KEY, null); // the broker has ended the previous session
  useGrant(grant);
  otherWindows.postMessage("login");
}

/** End the session at the broker. Only the broker can delete the cookie, so a failure is retried, also after a reload. */
async function endSession() {
  saveBrowserValue(PENDING_LOGOUT_KEY, true);
  try {
    await post("end");
    saveBrowserValue(PENDING_LOGOUT_KEY, null);
  } catch {
    setTimeout(() => loadBrowserValue(PENDING_LOGOUT_KEY) && endSession(), RETRY_MS);
  }
}

function renew() {
  renewal ??= fetchNewToken().finally(() => {
    renewal = null;
  });
  return renewal;
}

async function fetchNewToken() {
  if (hasEnded || !paths.session) return;
  if (loadBrowserValue(PENDING_LOGOUT_KEY)) return login?.hasSession ? endLogin("logout") : scheduleRenewal(RETRY_MS);
  const startGeneration = generation;
  renewalStartedAt = performance.now();
  // Null means that there is no session, and undefined that the broker is restarting or the network is down.
  const grant = await post("renew").catch(error => (error.status === 400 || error.needsLogin ? null : undefined));
  if (generation !== startGeneration) return;
  if (grant) useGrant(grant);
  else if (grant === null && login?.hasSession) endLogin("expiry");
  else if (isAnonymous() ? grant === undefined : mayGetToken()) scheduleRenewal(RETRY_MS);
}

const mayGetToken = () => !isAdmitted() || isAnonymous() || login.hasSession;

function scheduleRenewal(delayMs) {
  clearTimeout(renewalTimer);
  renewalDueAt = performance.now() + delayMs;
  renewalTimer = setTimeout(() => mayGetToken() && renew(), Math.min(delayMs, MAX_TIMER_MS));
}

function useGrant(grant) {
  const { access_token: token, client_id: name, scope, role, expires_in } = grant;
  const { writable_graphs: writableGraphs, runnable_updates: runnableUpdates } = grant;
  scheduleRenewal(expires_in * 1000 * RENEWAL_FRACTION);
  const scopes = scope.split(" ");
  useLogin({ name, authenticatedBy: "broker", token, hasSession: true, scopes, role, writableGraphs, runnableUpdates });
  if (lastReadRights === undefined) checkLogin(); // a grant does not list them
}

function post(action, fields = {}) {
  return fetchJson(`${paths.session}/${action}`, {
    method: "POST",
    body: new URLSearchParams(fields),
    keepalive: action === "end", // the user may close the window right after logging out
  });
}

// A token can expire while the device sleeps, or be revoked. A session then gives a new one, or turns out to be over.
session.addEventListener("unauthorized", () => {
  if (!login?.hasSession) return checkLogin();
  if (wasRefused) return;
  wasRefused = true;
  // The refusal may concern the previous token. Postponing the renewal would then let the current one expire too.
  const dueAt = Math.min(renewalDueAt, renewalStartedAt + RETRY_MS);
  scheduleRenewal(dueAt - performance.now());
});

otherWindows.onmessage = ({ data }) => {
  if (data === "logout") {
    if (hasOwnToken()) endLogin("logout");
    return;
  }
  const hasOuterLogin = isAdmitted() && !hasOwnToken();
  if (hasOuterLogin) checkLogin();
  if (!hasOuterLogin || isAnonymous()) renew();
};

const needsChecks = () => hasToken() || isAnonymous();
setInterval(() => needsChecks() && checkLogin(), CHECK_INTERVAL_MS);
// Timers stand still while a phone sleeps, and are slowed in a hidden window.
document.addEventListener("visibilitychange", () => !document.hidden && needsChecks() && checkLogin());
