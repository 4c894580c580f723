// HTTP requests to the broker.

import { BrokerError, ConnectionLost } from "./errors.js";

const DEFAULT_PATHS = { query: "/query", update: "/update", subscribe: "/subscribe", token: "/oauth/token" };

/** The addresses of one broker, and the function that sends requests there. */
export class Http {
  #fetch;

  constructor(url, paths, fetch) {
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

  /** Post a body, and return the JSON of the response. Throw ConnectionLost if no JSON arrives in time. */
  async post(path, token, headers, body, timeoutMs) {
    const controller = new AbortController();
    const timer = setTimeout(() => controller.abort(new Error("timed out")), timeoutMs);
    const options = { method: "POST", body, signal: controller.signal };
    try {
      return await (await this.request(path, token, { ...headers, Accept: "application/json" }, options)).json();
    } catch (error) {
      if (error instanceof BrokerError) throw error;
      throw new ConnectionLost(`no response from the broker: ${error.message}`, error);
    } finally {
      clearTimeout(timer);
    }
  }
}
