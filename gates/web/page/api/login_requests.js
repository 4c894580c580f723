// Requests about the login, and the errors that the broker or a proxy in front of it responds with.

import { awaitNetwork, parseResponse } from "./connection_error.js";

const TIMEOUT_MS = 15_000;
const PASSWORD_PROXY_MESSAGE =
  "a proxy wants its password in the header that carries this page's token: it must let bearer tokens pass";

/**
 * Send a request, and return the JSON of its response, or null for a response without content.
 *
 * An error response is thrown as an Error with `status`; `needsLogin`, which tells a missing login from a fault that
 * may pass; and `hasBadToken`, if the request had a token that the broker refuses (RFC 6750, 3.1).
 */
export async function fetchJson(url, { headers, ...options }) {
  const request = fetch(url, {
    ...options,
    headers: { ...headers, Accept: "application/json" },
    redirect: "manual",
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  const response = await awaitNetwork(request);
  if (response.ok) return response.status === 204 ? null : parseResponse(await awaitNetwork(response.text()));
  const { status } = response;
  const { error: code, error_description: description } = await response.json().catch(() => ({}));
  const message = description ?? describePasswordProxy(response) ?? `the server responded with status ${status}`;
  const needsLogin = isLoginChallenge(response) || (status === 403 && code === "not_admitted");
  const hasBadToken = /^Bearer .*\berror=/.test(response.headers.get("WWW-Authenticate"));
  throw Object.assign(new Error(message), { status, needsLogin, hasBadToken });
}

/** Return whether a response asks for credentials, or redirects, as to a login page. */
export const isLoginChallenge = ({ status, type }) => status === 401 || type === "opaqueredirect";

/** Return an explanation if a proxy has responded with a demand for its password, and otherwise null. */
export const describePasswordProxy = ({ status, headers }) =>
  status === 401 && /^basic\b/i.test(headers.get("WWW-Authenticate")) ? PASSWORD_PROXY_MESSAGE : null;
