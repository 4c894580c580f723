// The client's public methods. triplewire.d.ts documents them.

import { InterruptibleDelay, computeRetryDelay } from "./backoff.js";
import { Connection } from "./connection.js";
import { BrokerError, TokenError, callApplication, createWarningLog } from "./errors.js";
import { fetchHistories, fetchPoints } from "./histories.js";
import { Http } from "./http.js";
import { LiveQuery, SharedQueries } from "./live_query.js";
import { Login, requestToken } from "./login.js";
import { parseTriples } from "./n_triples.js";
import { checkOptions } from "./options.js";
import { Outbox } from "./outbox.js";
import { ROW_FORMATS } from "./rows.js";
import { XSD, encodeValues } from "./terms.js";
import { UpdateRequests, listParameters } from "./update_requests.js";

const RESULT_FORMATS = "application/sparql-results+json, application/n-triples;q=0.9";
const CLIENT_OPTIONS = ["token", "rows", "heartbeatMs", "retryMs", "timeoutMs", "paths", "fetch", "WebSocket"];
const UPDATE_OPTIONS = ["key", "parameters", "signal"];

const logError = error => console.error(error);
/** Return whether the callback `failed` of `subscribe` and `store` is told of an error. */
const isFailure = (status, error) => (status === "failed" ? error.code !== "closed" : error instanceof TokenError);

export class Triplewire {
  #http;
  #toRow;
  #login;
  #lastLogIn; // { clientId, secret, done } of the last call of `logIn`, unless a token has replaced it
  #timeoutMs;
  #retryMs;
  #outbox;
  #connection;
  #sharedQueries;
  #logWarnings = createWarningLog();

  constructor(url = globalThis.location?.origin ?? "http://localhost:8000", options = {}) {
    checkOptions("Triplewire", options, CLIENT_OPTIONS);
    const { token, rows = "values", heartbeatMs = 10_000, retryMs = 30_000, timeoutMs = 120_000 } = options;
    for (const [name, value] of Object.entries({ heartbeatMs, retryMs, timeoutMs })) {
      if (!(value >= 0 && value < 2 ** 31)) throw new RangeError(`${name} must be from 0 to 2 ** 31 - 1`);
    }
    this.#toRow = ROW_FORMATS.get(rows);
    if (!this.#toRow) throw new TypeError(`rows must be one of ${[...ROW_FORMATS.keys()].join(", ")}`);
    this.#http = new Http(url, options.paths, options.fetch, this.#logWarnings);
    this.#login = this.#createLogin(token);
    this.#timeoutMs = timeoutMs;
    this.#retryMs = retryMs;
    // HTTP and the WebSocket share a network, so each acts on what the other learns.
    const requests = new UpdateRequests(this.#http, { timeoutMs, heartbeatMs }, () => this.#connection.check());
    this.#outbox = new Outbox(requests, retryMs);
    const createSocket = () => {
      const WebSocket = options.WebSocket ?? globalThis.WebSocket;
      if (!WebSocket)
        throw new TypeError("there is no global WebSocket: pass the class of the package ws as an option");
      return new WebSocket(this.#http.socketUrl);
    };
    this.#connection = new Connection(createSocket, heartbeatMs, this.#login, {
      fetchLoginRefusal: () => this.#http.fetchLoginRefusal(),
      onWarning: this.#logWarnings,
      onRestored: () => this.#outbox.retryNow(),
      onSilent: () => {
        this.#http.replaceConnections();
        requests.probeNow();
      },
    });
    this.#sharedQueries = new SharedQueries(this.#connection, this.#toRow);
  }

  get unsaved() {
    return this.#outbox.unsaved;
  }

  async query(text, options) {
    const response = await this.#requestResults("query", text, options);
    if (/n-triples/i.test(response.headers.get("Content-Type"))) {
      return parseTriples(await response.text()).map(this.#toRow);
    }
    const results = await response.json();
    if (!("boolean" in results)) return results.results.bindings.map(this.#toRow);
    return [this.#toRow({ boolean: { type: "literal", value: String(results.boolean), datatype: `${XSD}boolean` } })];
  }

  async ask(text, options) {
    const response = await this.#requestResults("ask", text, options);
    const results = /json/i.test(response.headers.get("Content-Type")) ? await response.json() : {};
    if (!("boolean" in results)) throw new TypeError("ask takes an ASK query: call query to get rows");
    return results.boolean;
  }

  #requestResults(call, text, options) {
    checkOptions(call, options, ["parameters", "signal"], text);
    const { parameters, signal } = options ?? {};
    const search = String(new URLSearchParams(listParameters({ parameters: parameters ?? {} })));
    const headers = { "Content-Type": "application/sparql-query", Accept: RESULT_FORMATS };
    const path = this.#http.paths.query + (search && `?${search}`);
    return this.#request(path, headers, { method: "POST", body: text, signal });
  }

  async update(text, options = {}) {
    checkOptions("update", options, UPDATE_OPTIONS, text);
    return this.#apply({ text: String(text) }, options);
  }

  async run(name, values = {}, options = {}) {
    checkOptions("run", options, UPDATE_OPTIONS);
    return this.#apply({ name: String(name), text: encodeValues(values) }, options);
  }

  async #apply(operation, options) {
    const { receipt, quads, replayed, notifications, warning } = await this.#outbox.send(
      operation,
      this.#login,
      options,
    );
    if (receipt) await this.#connection.waitForUpdate(receipt.position);
    // An older broker sends no receipt, and counts nothing in its response to a retry.
    const counts = receipt ?? (replayed ? undefined : quads);
    return {
      added: counts?.added ?? null,
      removed: counts?.removed ?? null,
      notifications: replayed ? null : (notifications ?? null),
      ...(warning && { warning }),
    };
  }

  async whoami() {
    const response = await this.#request("/whoami", { Accept: "application/json" });
    const { name, caller = null, groups, scopes } = await response.json();
    return { name, caller, groups, scopes };
  }

  histories() {
    return fetchHistories(this.#request);
  }

  points(name, options = {}) {
    return fetchPoints(this.#request, this.#toRow, name, options);
  }

  subscribe(query, listener, options) {
    if (typeof options === "function") options = { failed: options };
    if (typeof listener !== "function") checkOptions("subscribe", listener, [], query);
    checkOptions("subscribe", options, ["failed", "onStatus", "parameters"], query);
    const { failed = logError, onStatus, parameters } = options ?? {};
    const toRows = bindings => bindings.map(this.#toRow);
    const unsubscribe = () => this.#connection.unsubscribe(subscription);
    const subscription = this.#connection.subscribe(query, parameters, {
      onChange({ added, removed, first }) {
        const { results } = subscription;
        listener({
          added: toRows(added),
          removed: toRows(removed),
          first,
          variables: results.variables,
          ordered: results.isOrdered,
          ...(subscription.warning && { warning: subscription.warning }),
          get rows() {
            return toRows(results.list());
          },
        });
      },
      onStatus(status, error) {
        if (status === "failed") unsubscribe();
        callApplication(onStatus, status, error);
        if (isFailure(status, error)) failed(error);
      },
    });
    return unsubscribe;
  }

  live(query, options = {}) {
    checkOptions("live", options, ["parameters", "previous"], query);
    return new LiveQuery(this.#sharedQueries, query, options);
  }

  store(query, failed = logError) {
    if (typeof failed !== "function") checkOptions("store", failed, [], query);
    const live = this.live(query);
    let lastError;
    const subscribe = reader => {
      let lastRows;
      return live.subscribe(({ rows, status, error }) => {
        if (rows !== lastRows) reader((lastRows = rows));
        if (error !== lastError && isFailure(status, error)) failed((lastError = error));
      });
    };
    return { subscribe, getSnapshot: () => live.getSnapshot().rows };
  }

  async logIn(clientId, secret) {
    const login = this.#createLogin(() => requestToken(this.#http, clientId, secret));
    const call = (this.#lastLogIn = { clientId, secret });
    call.done = login.getToken().then(() => {
      const last = this.#lastLogIn;
      if (last === call) return this.#useLogin(login);
      if (last?.clientId === clientId && last.secret === secret) return last.done; // React runs an effect twice
      const description = "a later login or logout has replaced this login";
      throw new BrokerError({ error: "login_replaced", status_code: 0, error_description: description });
    });
    await call.done;
  }

  logOut() {
    this.setToken(undefined);
  }

  setToken(token) {
    this.#lastLogIn = undefined;
    this.#useLogin(this.#createLogin(token));
  }

  refreshToken() {
    this.#login.clearCache();
    this.#connection.refreshToken();
  }

  close() {
    this.#connection.close();
  }

  #createLogin(source) {
    return new Login(source, (login, token) => this.#connection.checkUser(login, token));
  }

  #useLogin(login) {
    this.#login = login;
    this.#connection.changeUser(login);
  }

  /** Send a request that only reads. While a proxy cannot reach the broker, repeat it for up to `retryMs`. */
  #request = async (path, headers, options) => {
    const login = this.#login;
    let deadline;
    for (let failures = 0; ; failures++) {
      try {
        return await this.#readAs(login, path, headers, options);
      } catch (error) {
        options?.signal?.throwIfAborted();
        deadline ??= performance.now() + this.#retryMs;
        if (performance.now() >= deadline || !(await this.#http.isOutage(error))) throw error;
      }
      await new InterruptibleDelay().wait(Math.min(computeRetryDelay(failures), deadline - performance.now()));
    }
  };

  /** Send a request that only reads. If the broker refuses the token, try once more with a new one. */
  async #readAs(login, path, headers, options) {
    const token = await login.getToken();
    try {
      return await this.#http.read(path, token, headers, options, this.#timeoutMs);
    } catch (error) {
      if (error.status !== 401 || !login.canRenew) throw error;
      login.reportRefusal(token);
      return this.#http.read(path, await login.getToken(), headers, options, this.#timeoutMs);
    }
  }
}
