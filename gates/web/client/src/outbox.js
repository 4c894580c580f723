// The queue that gets a client's updates applied in order and exactly once.
//
// One update is in flight at a time. Each has a numbered idempotency key, so the broker recognizes a retry, also one
// that the browser makes by itself. When the client gives an update up, a copy may still be on its way. The broker
// refuses that copy once it has applied a higher number, so the order holds even then.
//
// Keys belong to a user. An update is therefore always sent as the user who made it, also after a logout.

import { computeRetryDelay } from "./backoff.js";
import { BrokerError, ConnectionLost, isTemporary } from "./errors.js";
import { identifyUser } from "./login.js";

const PROBE_TIMEOUT_MS = 5000;
const REFUSAL_CODES = new Set(["overloaded", "not_the_writer", "journal_damaged"]);

/** Return whether the broker may have applied an update in spite of this error. */
const isOutcomeUnknown = error =>
  error instanceof ConnectionLost || (error.status >= 500 && !REFUSAL_CODES.has(error.code));

/** Throw the error of an update. If the broker was unavailable, the message says what has become of the update. */
function explainOutcome(error) {
  if (error?.mayBeApplied) error.message = `the update may or may not have been applied: ${error.message}`;
  else if (error instanceof ConnectionLost) error.message = `the update was not applied: ${error.message}`;
  throw error;
}

/** Return 128 random bits in hexadecimal. Node 18 has no global `crypto`. */
function createSenderName() {
  const words = new Uint32Array(4).map(() => Math.random() * 2 ** 32);
  globalThis.crypto?.getRandomValues(words);
  return Array.from(words, word => word.toString(16).padStart(8, "0")).join("");
}

export class Outbox {
  #http;
  #retryMs;
  #timeoutMs;
  #senderName;
  #updateCount = 0;
  #lastDelivery = Promise.resolve();
  #respondedAt = 0; // when the broker last applied or finally refused an update
  #gaveUpAt = -Infinity;
  #keyLocation; // "header" or "url", once it is known which one reaches the broker
  #areKeysIgnored; // according to the last response, if there was one

  constructor(http, retryMs, timeoutMs) {
    this.#http = http;
    this.#retryMs = retryMs;
    this.#timeoutMs = timeoutMs;
  }

  /** Queue an update, and resolve to the broker's response. A BrokerError gets the property `mayBeApplied`. */
  send(text, login, { key, parameters = {} }) {
    this.#senderName ??= createSenderName();
    key ??= `${this.#senderName}:${++this.#updateCount}`;
    const update = { text, key, parameters, login, token: login.getToken(), queuedAt: performance.now() };
    update.token.catch(() => {}); // the failure is handled when the update's turn comes
    const delivery = this.#lastDelivery.then(() => this.#deliver(update)).catch(explainOutcome);
    this.#lastDelivery = delivery.catch(() => {});
    return delivery;
  }

  async #deliver(update) {
    // Time in the queue does not count against `retryMs` while the broker responds to the earlier updates.
    const deadline = Math.max(update.queuedAt, this.#respondedAt) + this.#retryMs;
    let mayBeApplied = false;
    let doubtfulError; // one after which a retry is safe only if the broker proves to recognize keys
    if (deadline < this.#gaveUpAt) {
      throw Object.assign(new ConnectionLost("the broker is unavailable"), { mayBeApplied });
    }
    for (let failures = 0; ; failures++) {
      let isSent = false;
      try {
        const token = await update.token;
        isSent = true;
        if (doubtfulError && !(await this.#recognizesKeys(token))) break;
        const response = await this.#post(update, token);
        this.#respondedAt = performance.now();
        return response;
      } catch (error) {
        if (!(error instanceof BrokerError)) throw error; // from the token function
        mayBeApplied ||= isSent && isOutcomeUnknown(error);
        error.mayBeApplied = mayBeApplied;
        // That code comes from a follower without its leader, but also from a remote store.
        const mayIgnoreKeys = error.code === "sparql11_endpoint" || this.#areKeysIgnored === undefined;
        if (mayBeApplied && mayIgnoreKeys) doubtfulError ??= error;
        const now = performance.now();
        const isRetryable = isSent ? this.#mayRetry(error, update.login) : isTemporary(error);
        if (!isRetryable) this.#respondedAt = now;
        else if (now >= deadline) this.#gaveUpAt = now;
        if (!isRetryable || now >= deadline) throw error;
        await new Promise(resolve => setTimeout(resolve, Math.min(computeRetryDelay(failures), deadline - now)));
        if (!isSent) update.token = update.login.getToken();
        else if (error.status === 401) update.token = replaceToken(update.login, await update.token);
      }
    }
    this.#respondedAt = performance.now();
    throw doubtfulError;
  }

  /** Return whether the broker recognizes a retry. It does if it can count the quads of an empty update. */
  async #recognizesKeys(token) {
    const path = `${this.#http.paths.update}?quads=count`;
    const headers = { "Content-Type": "application/sparql-update" };
    return Boolean((await this.#http.post(path, token, headers, "INSERT DATA {}", this.#timeoutMs)).quads);
  }

  #mayRetry(error, login) {
    // A remote store ignores keys, so it would apply a retry again.
    if (this.#areKeysIgnored && isOutcomeUnknown(error)) return false;
    if (error.status === 401) return login.canRenew;
    return isTemporary(error) || (error.status >= 500 && ["http_error", "store_error"].includes(error.code));
  }

  async #post({ text, key, parameters }, token) {
    const query = new URLSearchParams({ quads: "count", receipt: "true" });
    for (const [name, values] of Object.entries(parameters)) {
      for (const value of [values].flat()) query.append(name, value);
    }
    const headers = { "Content-Type": "application/sparql-update" };
    // Older brokers know only the header. It also keeps the URL constant, for which a browser caches the preflight.
    if (this.#keyLocation === "url") query.set("idempotency-key", key);
    else headers["Idempotency-Key"] = key;
    const path = `${this.#http.paths.update}?${query}`;
    try {
      const response = await this.#http.post(path, token, headers, text, this.#timeoutMs);
      this.#keyLocation ??= "header";
      if (!response?.response) throw new ConnectionLost("the response is not from the broker");
      const { receipt, replayed } = response;
      this.#areKeysIgnored = receipt ? receipt.added === null && !replayed : this.#keyLocation === "url";
      return response;
    } catch (error) {
      if (this.#keyLocation || !(error instanceof ConnectionLost) || !(await this.#isHeaderBlocked(token))) throw error;
      this.#keyLocation = "url";
      return this.#post({ text, key, parameters }, token);
    }
  }

  /** Return whether a proxy's CORS rules forbid the key's header. To a script, that looks like any network failure. */
  async #isHeaderBlocked(token) {
    if (!this.#http.isCrossOrigin) return false;
    // The probe is not a valid update, so any response changes nothing.
    const getsResponse = headers =>
      this.#http.post(this.#http.paths.update, token, headers, "?", PROBE_TIMEOUT_MS).then(
        () => true,
        error => !(error instanceof ConnectionLost),
      );
    const plain = { "Content-Type": "application/sparql-update" };
    const keyed = { ...plain, "Idempotency-Key": "probe" };
    return !(await getsResponse(keyed)) && (await getsResponse(plain)) && !(await getsResponse(keyed));
  }
}

/** Return a new token of the same user in place of a refused one, or the refused one if there is none. */
async function replaceToken(login, refusedToken) {
  login.reportRefusal(refusedToken);
  const token = await login.getToken().catch(() => refusedToken);
  return identifyUser(token) === identifyUser(refusedToken) ? token : refusedToken;
}
