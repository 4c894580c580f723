// HTTP requests to the broker.

import { BrokerError, ConnectionLost, ConnectionSilent, isBrokerAway, isTemporary } from "./errors.js";

const MAX_POOLED_CONNECTIONS = 6; // that a browser keeps to one server
const MAX_DRAINING_ROUNDS = 5; // Node's pool has no limit
const CHECK_TIMEOUT_MS = 4000;
const DEFAULT_PATHS = { query: "/query", update: "/update", subscribe: "/subscribe", token: "/oauth/token" };

/** The addresses of one broker, and the function that sends requests there. */
export class Http {
  #fetch;
  #onWarning;
  #reads = new Set(); // the controllers of the waiting reads
  #hasSucceeded = false; // a successful request proves that the broker's CORS rules admit this page
  #draining; // a promise that the pool has no more silent connections

  /** `onWarning(text)` gets the broker's warnings about each successful request, one on each line. */
  constructor(url, paths, fetch, onWarning) {
    this.#onWarning = onWarning;
    this.baseUrl = String(url).replace(/\/$/, "");
    this.paths = { ...DEFAULT_PATHS, ...paths };
    this.#fetch = (...request) => (fetch ?? globalThis.fetch)(...request);
  }

  get socketUrl() {
    return new URL(this.baseUrl + this.paths.subscribe, globalThis.location?.href).href.replace(/^http/, "ws");
  }

  get isCrossOrigin() {
    const { href, origin } = globalThis.location ?? {};
    return href !== undefined && new URL(this.baseUrl, href).origin !== origin;
  }

  /** Send a request, and return the response. Throw a BrokerError if its status is an error. */
  async request(path, token, headers, options) {
    const response = await this.#fetch(this.baseUrl + path, {
      ...options,
      headers: { ...headers, ...(token && { Authorization: `Bearer ${token}` }) },
    });
    this.#hasSucceeded ||= response.ok;
    this.#onWarning(readWarning(response));
    if (response.ok) return response;
    const body = await response.text();
    const isText = body !== "" && !body.trimStart().startsWith("<");
    const description = isText ? body.slice(0, 500) : `the server responded with status ${response.status}`;
    let error = { error: "http_error", status_code: response.status, error_description: description };
    try {
      error = { ...error, ...JSON.parse(body) };
    } catch {} // a proxy may respond with a page
    throw new BrokerError(error);
  }

  /** Post a body, and return the response's JSON with its `warning`. Throw ConnectionLost if no JSON arrives in time. */
  post(path, token, headers, body, timeoutMs, controller = new AbortController()) {
    return limitExchange(timeoutMs, controller, async signal => {
      const options = { method: "POST", body, signal };
      const response = await this.request(path, token, { ...headers, Accept: "application/json" }, options);
      return { ...(await response.json()), warning: readWarning(response) };
    });
  }

  /** Send a request that changes nothing, and return its whole response. Throw ConnectionLost if that is late. */
  async read(path, token, headers, options, timeoutMs) {
    const exchange = async signal => {
      const response = await this.request(path, token, headers, { ...options, signal });
      return new Response(await response.blob(), { headers: response.headers });
    };
    const firstAttempt = new AbortController();
    const secondAttempt = new AbortController();
    const abort = () => [firstAttempt, secondAttempt].forEach(attempt => attempt.abort());
    options?.signal?.throwIfAborted();
    options?.signal?.addEventListener("abort", abort);
    this.#reads.add(firstAttempt);
    try {
      return await limitExchange(timeoutMs, firstAttempt, exchange);
    } catch (error) {
      if (!(error instanceof ConnectionSilent)) throw error;
      await this.waitForConnections();
      return await limitExchange(timeoutMs, secondAttempt, exchange);
    } finally {
      options?.signal?.removeEventListener("abort", abort);
      this.#reads.delete(firstAttempt);
    }
  }

  /** Return whether a request has failed because the broker is stopping, or because its proxy cannot reach it. */
  async isOutage(error) {
    if (!(error instanceof ConnectionLost)) return error instanceof BrokerError && isBrokerAway(error);
    // A proxy's error page has no CORS headers, so to a page of another origin it looks like a network failure. A
    // request that does not need those headers shows whether a server responds.
    if (!this.isCrossOrigin || !this.#hasSucceeded || !(error.cause instanceof TypeError)) return false;
    const check = signal => this.#fetch(`${this.baseUrl}/health`, { mode: "no-cors", cache: "no-store", signal });
    return limitExchange(CHECK_TIMEOUT_MS, new AbortController(), check).then(
      () => true,
      () => false,
    );
  }

  /**
   * Stop using the open connections, because another one has fallen silent, and repeat the waiting reads.
   *
   * A script cannot empty the browser's pool. But a request takes a connection from it, and closes that if aborted.
   */
  replaceConnections() {
    this.#draining = this.#drainPool();
    for (const read of this.#reads) read.abort(new ConnectionSilent());
  }

  /** Wait until the connections are replaced. Meanwhile, Node would give a request one of the remaining silent ones. */
  async waitForConnections() {
    const draining = this.#draining;
    await draining;
    if (draining !== this.#draining) await this.waitForConnections();
  }

  /** Occupy pooled connections with requests. While a read waits, repeat that until all of them get a response. */
  async #drainPool() {
    const check = () =>
      this.#get("/health").then(
        () => true,
        error => error instanceof BrokerError,
      );
    for (let round = 0; round < MAX_DRAINING_ROUNDS; round++) {
      // One response is not enough, because a pool can have both new and silent connections.
      const responded = await Promise.all(Array.from({ length: MAX_POOLED_CONNECTIONS }, check));
      if (!responded.includes(false) || this.#reads.size === 0) return;
    }
  }

  /** Return the error with which the WebSocket's address refuses the browser's login, if it does. */
  async fetchLoginRefusal() {
    const error = await this.#get(this.paths.subscribe).catch(error => error);
    if (!(error instanceof BrokerError) || isTemporary(error) || error.status >= 500) return undefined;
    // The broker's own demand for a token does not concern a handshake.
    return error.code === "not_admitted" || (error.status === 401 && error.code !== "invalid_request")
      ? error
      : undefined;
  }

  #get(path) {
    return limitExchange(CHECK_TIMEOUT_MS, new AbortController(), async signal =>
      (await this.request(path, null, {}, { cache: "no-store", signal })).text(),
    );
  }
}

const readWarning = response => decodeURIComponent(response.headers?.get("Triplewire-Warning") ?? "");

/** Call `exchange(signal)`, and abort it if it is late. Throw ConnectionLost for any failure but a BrokerError. */
async function limitExchange(timeoutMs, controller, exchange) {
  const timer = setTimeout(() => controller.abort(new Error("timed out")), timeoutMs);
  try {
    return await exchange(controller.signal);
  } catch (caught) {
    const error = controller.signal.reason ?? caught;
    if (error instanceof BrokerError) throw error;
    throw new ConnectionLost(`no response from the broker: ${error.message}`, error);
  } finally {
    clearTimeout(timer);
  }
}
