// The tokens with which a client authenticates.
//
// A token function that returns a string is called for each request, because its next result may be another user's.
// A function that returns an OAuth token response has stated how long the token holds, so that token is cached.

import { ConnectionLost } from "./errors.js";

const RENEWAL_FRACTION = 0.75; // of a token's lifetime
const TOKEN_TIMEOUT_MS = 30_000;

/** A source of tokens: a fixed token, a token function, or nothing. */
export class Login {
  #source;
  #onToken;
  #cachedToken;
  #pendingCall;
  #returnsStrings = false;
  #isRefused = false;
  /** The time at which the cached token is to be replaced. Unlike timers, `Date.now()` advances during sleep. */
  renewAt = Infinity;

  /** `onToken(login, token)` is called with each result of the token function. */
  constructor(source, onToken) {
    this.#source = source;
    this.#onToken = onToken;
  }

  get canRenew() {
    return typeof this.#source === "function";
  }

  /** Return the current token, if there is one. Throw what the token function throws. */
  async getToken() {
    if (!this.canRenew) return this.#source;
    if (this.#pendingCall && !this.#returnsStrings) await this.#pendingCall;
    if (this.#cachedToken && Date.now() < this.renewAt) return this.#cachedToken;
    const result = this.#source({ refused: this.#isRefused });
    if (typeof result?.then !== "function") return this.#accept(result);
    this.#pendingCall = limitWait(result).then(value => this.#accept(value));
    return this.#pendingCall.finally(() => {
      this.#pendingCall = undefined;
    });
  }

  /** Note that the broker has refused a token, unless that token is replaced already. */
  reportRefusal(token) {
    if (this.#cachedToken && this.#cachedToken !== token) return;
    this.#isRefused = true;
    this.clearCache();
  }

  clearCache() {
    this.#cachedToken = undefined;
  }

  #accept(result) {
    this.#returnsStrings = typeof result !== "object" || result === null;
    if (!this.#returnsStrings && !result.access_token) throw new TypeError("the token response has no access_token");
    this.#isRefused = false;
    this.#cachedToken = result?.access_token;
    this.renewAt = Date.now() + (result?.expires_in ?? Infinity) * 1000 * RENEWAL_FRACTION;
    const token = this.#cachedToken ?? result;
    this.#onToken(this, token);
    return token;
  }
}

function limitWait(promise) {
  let timer;
  const timeout = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new ConnectionLost("no token has arrived in time")), TOKEN_TIMEOUT_MS);
  });
  return Promise.race([promise, timeout]).finally(() => clearTimeout(timer));
}

/** Request a token from the broker with the client credentials grant (RFC 6749, 4.4). */
export function requestToken(http, clientId, secret) {
  const form = new URLSearchParams({ grant_type: "client_credentials", client_id: clientId, client_secret: secret });
  return http.post(http.paths.token, null, {}, form, TOKEN_TIMEOUT_MS);
}

/** Return a text that differs between the users of JSON Web Tokens. All other tokens count as one user's. */
export function identifyUser(token) {
  if (!token) return "anonymous";
  try {
    const claims = JSON.parse(atob(token.split(".")[1].replaceAll("-", "+").replaceAll("_", "/")));
    return JSON.stringify([claims.iss, claims.sub, claims.client_id]);
  } catch {
    return "unknown";
  }
}
