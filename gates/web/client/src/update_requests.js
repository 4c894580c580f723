// The HTTP requests that carry updates: alone or in a bundle, and watched for a connection that has fallen silent.
//
// Without a response, a silent connection looks like a slow update. So while a request waits, the client sends an empty
// update as a probe, on another connection. The broker applies updates one at a time, and answers the probe only after
// a slow update. If the probe is answered and the request is not, the request or its response is lost. A probe can
// itself get a dead connection from the browser's pool. It is then aborted, which closes that connection.

import { InterruptibleDelay } from "./backoff.js";
import { BrokerError, ConnectionLost, ConnectionSilent } from "./errors.js";

const CORS_PROBE_TIMEOUT_MS = 5000;
const SILENCE_MS = 4000;
const SLOW_UPLOAD_CHARS_PER_MS = 16; // a probe can overtake a request that is still being sent
const MAX_RESPONSE_DELAY_MS = 1000; // how long after the probe's response the update's may still arrive
const UPDATE_HEADERS = { "Content-Type": "application/sparql-update" };
const FORM_HEADERS = { "Content-Type": "application/x-www-form-urlencoded" };
const RESPONSE_PARAMETERS = { quads: "count", receipt: "true" };

export class UpdateRequests {
  /** Whether the broker ignores idempotency keys, according to its last response, if there was one. */
  areKeysIgnored;
  #http;
  #timeoutMs;
  #silenceMs;
  #onLate;
  #startProbing; // while a request waits
  #keyLocation; // "header" or "url", once it is known which one reaches the broker

  /** `onLate()` is called before each probe. */
  constructor(http, { timeoutMs, heartbeatMs }, onLate) {
    this.#http = http;
    this.#timeoutMs = timeoutMs;
    this.#silenceMs = Math.min(heartbeatMs, SILENCE_MS);
    this.#onLate = onLate;
  }

  /** Probe the current request without further delay, because another connection has fallen silent. */
  probeNow() {
    this.#startProbing?.();
  }

  /** Return whether the broker recognizes a retry. It does if it can count the quads of an empty update. */
  async recognizesKeys(token, timeoutMs = this.#timeoutMs, controller = undefined) {
    const path = `${this.#http.paths.update}?quads=count`;
    return Boolean((await this.#http.post(path, token, UPDATE_HEADERS, "INSERT DATA {}", timeoutMs, controller)).quads);
  }

  /** Send one update, and return the broker's response. With `detectsSilence`, this may throw ConnectionSilent. */
  async postUpdate(update, token, detectsSilence) {
    const query = new URLSearchParams([...Object.entries(RESPONSE_PARAMETERS), ...listParameters(update)]);
    const isCall = update.name !== undefined;
    const headers = { ...(isCall ? FORM_HEADERS : UPDATE_HEADERS) };
    const body = isCall ? String(new URLSearchParams(encodeOperation(update))) : update.text;
    // Older brokers know only the header. It also keeps the URL constant, for which a browser caches the preflight.
    if (this.#keyLocation === "url") query.set("idempotency-key", update.key);
    else headers["Idempotency-Key"] = update.key;
    try {
      const response = await this.#post(query, token, headers, body, detectsSilence);
      this.#keyLocation ??= "header";
      if (!response?.response) throw new ConnectionLost("the response is not from the broker");
      const { receipt, replayed } = response;
      this.areKeysIgnored = receipt ? receipt.added === null && !replayed : this.#keyLocation === "url";
      return response;
    } catch (error) {
      const mayBeBlocked = !this.#keyLocation && error instanceof ConnectionLost;
      if (!mayBeBlocked || !(await this.#isHeaderBlocked(token))) throw error;
      this.#keyLocation = "url";
      return this.postUpdate(update, token, detectsSilence);
    }
  }

  /** Send several updates. Return a response or a BrokerError for each one that the broker has attempted. */
  async postBundle(updates, token, detectsSilence) {
    const body = JSON.stringify({ updates: updates.map(toBundleEntry) });
    const headers = { "Content-Type": "application/json" };
    const response = await this.#post(new URLSearchParams(RESPONSE_PARAMETERS), token, headers, body, detectsSilence);
    if (!response?.outcomes?.[0]) throw new ConnectionLost("the response is not from the broker");
    const { warning } = response;
    return response.outcomes.map(outcome => (outcome.error ? new BrokerError(outcome) : { ...outcome, warning }));
  }

  async #post(query, token, headers, body, detectsSilence) {
    const path = `${this.#http.paths.update}?${query}`;
    if (!detectsSilence || this.areKeysIgnored || this.#silenceMs === 0) {
      return this.#http.post(path, token, headers, body, this.#timeoutMs);
    }
    const request = new AbortController();
    const watch = { isOver: false };
    this.#startProbing = () => watch.delay ?? this.#abortIfSilent(request, watch, token);
    const timer = setTimeout(this.#startProbing, this.#silenceMs + body.length / SLOW_UPLOAD_CHARS_PER_MS);
    try {
      return await this.#http.post(path, token, headers, body, this.#timeoutMs, request);
    } finally {
      this.#startProbing = undefined;
      clearTimeout(timer);
      watch.isOver = true;
      watch.delay?.interrupt();
      watch.probe?.abort();
      if (request.signal.reason instanceof ConnectionSilent) await this.#http.waitForConnections();
    }
  }

  async #abortIfSilent(request, watch, token) {
    watch.delay = new InterruptibleDelay();
    while (!watch.isOver) {
      this.#onLate();
      const endsAt = performance.now() + this.#silenceMs;
      watch.probe = new AbortController();
      const recognizesKeys = await this.recognizesKeys(token, this.#silenceMs, watch.probe).catch(() => null);
      if (watch.isOver || recognizesKeys === false) return;
      const responseDelayMs = Math.min(this.#silenceMs, MAX_RESPONSE_DELAY_MS);
      await watch.delay.wait(recognizesKeys ? responseDelayMs : endsAt - performance.now());
      if (recognizesKeys && !watch.isOver) {
        request.abort(new ConnectionSilent());
        return this.#http.replaceConnections();
      }
    }
  }

  /** Return whether a proxy's CORS rules forbid the key's header. To a script, that looks like any network failure. */
  async #isHeaderBlocked(token) {
    if (!this.#http.isCrossOrigin) return false;
    // The probe is not a valid update, so any response changes nothing.
    const getsResponse = headers =>
      this.#http.post(this.#http.paths.update, token, headers, "?", CORS_PROBE_TIMEOUT_MS).then(
        () => true,
        error => !(error instanceof ConnectionLost),
      );
    const keyed = { ...UPDATE_HEADERS, "Idempotency-Key": "probe" };
    return !(await getsResponse(keyed)) && (await getsResponse(UPDATE_HEADERS)) && !(await getsResponse(keyed));
  }
}

export const listParameters = ({ parameters }) =>
  Object.entries(parameters).flatMap(([name, values]) => [values].flat().map(value => [name, String(value)]));

const encodeOperation = ({ name, text }) => (name === undefined ? { update: text } : { run: name, values: text });

function toBundleEntry(update) {
  const entry = { ...encodeOperation(update), "idempotency-key": String(update.key) };
  for (const [name, value] of listParameters(update)) entry[name] = [entry[name] ?? [], value].flat();
  return entry;
}
