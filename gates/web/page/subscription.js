// A subscription over a WebSocket, using SEPA's SPARQL 1.1 Subscribe Language and the broker's `resume` and `renew`.
//
// After a lost connection it reconnects and receives the changes that it missed. The token is sent inside each
// message, because a browser cannot set WebSocket headers and a token must not appear in a URL.

import { authorizationMember, session } from "./session.js";
import { paths } from "./settings.js";

const INITIAL_RETRY_MS = 500;
const MAX_RETRY_MS = 15_000;
const TOKEN_EXPIRED_ERROR = "invalid_grant";
const RETRYABLE_ERRORS = new Set(["too_many_requests", "overloaded", "shutting_down", "timeout"]);

/** Subscription to one query, on a WebSocket of its own. */
export class Subscription {
  /** @param callbacks `onNotification(notification)`, `onStatus(text, isError)`, and finally `onEnd(reason)`. */
  constructor(sparql, callbacks, graphs = {}) {
    this.sparql = sparql;
    this.graphs = graphs;
    this.callbacks = callbacks;
    this.retryMs = INITIAL_RETRY_MS;
    this.resumePosition = null;
    this.isSubscribePending = true;
    this.onTokenChange = () => (this.isSubscribePending ? this.sendSubscribe() : this.send({ renew: authorizationMember() }));
    session.addEventListener("change", this.onTokenChange);
    this.connect();
  }

  connect() {
    const url = new URL(paths.subscribe, location.href);
    url.protocol = url.protocol.replace("http", "ws");
    this.socket = new WebSocket(url);
    this.socket.onopen = () => this.sendSubscribe();
    this.socket.onmessage = event => this.handleMessage(JSON.parse(event.data));
    this.socket.onclose = () => this.handleDisconnect();
  }

  sendSubscribe() {
    this.isSubscribePending = true;
    this.send({ subscribe: { sparql: this.sparql, ...this.graphs, ...authorizationMember(), resume: this.resumePosition ?? {} } });
  }

  send(message) {
    if (message.renew && !message.renew.authorization) return;
    if (this.socket?.readyState === WebSocket.OPEN) this.socket.send(JSON.stringify(message));
  }

  handleMessage({ notification, renewed, error, error_description: description, status_code: status, spuid }) {
    if (error && status === 401) session.dispatchEvent(new Event("unauthorized"));
    if (notification) {
      this.retryMs = INITIAL_RETRY_MS;
      this.isSubscribePending = false;
      this.resumePosition = { spuid: notification.spuid, sequence: notification.sequence };
      this.callbacks.onStatus("subscribed");
      this.callbacks.onNotification(notification);
    } else if (renewed) {
      this.callbacks.onStatus("subscribed");
    } else if (error && (error === TOKEN_EXPIRED_ERROR || !(this.isSubscribePending || spuid))) {
      this.callbacks.onStatus(description ?? error, true); // the broker waits for a new token
    } else if (this.isSubscribePending && this.resumePosition !== null && RETRYABLE_ERRORS.has(error)) {
      this.callbacks.onStatus("the broker is busy, retrying", true); // many clients may be reconnecting at once
      this.retryLater(() => this.sendSubscribe());
    } else if (error) {
      // The request was rejected, or the broker has ended the subscription.
      this.close();
      this.callbacks.onEnd(description ?? error);
    }
  }

  handleDisconnect() {
    if (this.socket === null) return;
    this.callbacks.onStatus("connection lost, retrying", true);
    this.retryLater(() => this.connect());
  }

  retryLater(action) {
    clearTimeout(this.retryTimer);
    this.retryTimer = setTimeout(action, this.retryMs);
    this.retryMs = Math.min(this.retryMs * 2, MAX_RETRY_MS);
  }

  /** End the subscription. The close code 1000 tells the broker not to keep it for resuming. */
  close() {
    clearTimeout(this.retryTimer);
    session.removeEventListener("change", this.onTokenChange);
    const { socket } = this;
    this.socket = null;
    socket?.close(1000);
  }
}
