// The page's access token. It is held only in this module's memory, and never written to storage or cookies.

import { paths } from "./settings.js";

let token = null;
let expiresAt = null;
let expiryTimer = null;
let tokenOwner = "";
let scopes = null; // null if they are unknown

/**
 * Source of these events:
 *
 * - "change": the token was set or cleared.
 * - "expire": the token has expired. "change" follows.
 * - "logout": the user logged out, so subscriptions must stop although the token is still valid. "change" follows.
 * - "unauthorized": the broker rejected a request that had no valid token.
 */
export const session = new EventTarget();

export const hasToken = () => token !== null;
export const clientName = () => tokenOwner;
export const authorizationHeader = () => (token === null ? {} : { Authorization: `Bearer ${token}` });
/** Return the token as the member of a WebSocket message. */
export const authorizationMember = () => (token === null ? {} : { authorization: `Bearer ${token}` });
export const secondsUntilExpiry = () =>
  expiresAt === null ? null : Math.max(0, Math.round((expiresAt - Date.now()) / 1000));

/** Return whether the client has a scope, such as "update". If that is unknown, return true: the broker decides. */
export const may = scope => scopes === null || scopes.includes(scope);
/** Return whether the client may change a graph, in the same way. The default graph is "". */
export const mayWriteGraph = _iri => may("update");

/** Obtain a token with client credentials (RFC 6749, 4.4). The secret is not retained. */
export async function logIn(clientId, secret) {
  const response = await fetch(paths.token, {
    method: "POST",
    credentials: "omit", // otherwise the browser shows its own password dialog after a 401
    headers: {
      Authorization: `Basic ${encodeBase64(`${encodeURIComponent(clientId)}:${encodeURIComponent(secret)}`)}`,
      "Content-Type": "application/x-www-form-urlencoded",
    },
    body: "grant_type=client_credentials",
  });
  const body = await response.json().catch(() => ({}));
  if (!response.ok) throw new Error(body.error_description ?? `the broker responded with status ${response.status}`);
  setToken(body.access_token, body.expires_in, clientId);
}

/** Use a token for all further requests. */
export function setToken(newToken, lifetimeSeconds = null, owner = readTokenOwner(newToken)) {
  clearTimeout(expiryTimer);
  token = newToken;
  tokenOwner = owner;
  scopes = readScopes(newToken);
  expiresAt = lifetimeSeconds === null ? null : Date.now() + lifetimeSeconds * 1000;
  if (lifetimeSeconds !== null) {
    expiryTimer = setTimeout(() => clearToken("expire"), Math.min(lifetimeSeconds * 1000, 2 ** 31 - 1));
  }
  session.dispatchEvent(new Event("change"));
}

export const logOut = () => clearToken("logout");

function clearToken(eventType) {
  clearTimeout(expiryTimer);
  token = expiresAt = scopes = null;
  tokenOwner = "";
  session.dispatchEvent(new Event(eventType));
  session.dispatchEvent(new Event("change"));
}

/** Read the client's name from a JWT (RFC 7519), for display only. Return "" for any other token. */
function readTokenOwner(jwt) {
  try {
    const payload = atob(jwt.split(".")[1].replaceAll("-", "+").replaceAll("_", "/"));
    const bytes = Uint8Array.from(payload, character => character.charCodeAt(0));
    const { client_id: clientId, azp, username, sub } = JSON.parse(new TextDecoder().decode(bytes));
    return String(clientId ?? username ?? azp ?? sub ?? "");
  } catch {
    return "";
  }
}

function readScopes(jwt) {
  try {
    const { scope } = JSON.parse(atob(jwt.split(".")[1].replaceAll("-", "+").replaceAll("_", "/")));
    return /\b(query|subscribe|update|publish|admin)\b/.test(scope) ? scope.split(" ") : null;
  } catch {
    return null;
  }
}

function encodeBase64(text) {
  return btoa(String.fromCharCode(...new TextEncoder().encode(text)));
}
