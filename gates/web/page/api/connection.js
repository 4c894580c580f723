// The one WebSocket that carries all subscriptions of the page. It is open while there are any.
//
// Each subscription has an alias, which the broker repeats in its notifications and errors. The token is sent inside
// the messages, because a browser cannot set WebSocket headers and a token must not appear in a URL.
// With an outer login, the handshake's cookies admit the socket instead, so only a new socket has a new login.

import { authorizationMember, hasOwnToken, session } from "./session.js";
import { paths } from "./settings.js";

const INITIAL_RETRY_MS = 500;
const MAX_RETRY_MS = 8000;
const HEARTBEAT_MS = 15_000;
const MAX_SILENT_HEARTBEATS = 4;
const PING = { unsubscribe: { spuid: "urn:triplewire:ping" } }; // a script cannot send ping frames
const UNSUBSCRIBE_ALIAS = "unsubscribe"; // so that an error in reply is not taken for that of a subscription
const CLOSE_NORMAL = 1000; // the broker ends the subscriptions
const CLOSE_RESUMABLE = 4000; // the broker retains them for a while
const CLOSE_HANDSHAKE_TOKEN_ENDED = 4010;

/** Return the delay before a retry. It is partly random, so that many pages do not retry in step. */
export const retryDelayMs = failures =>
  Math.min(INITIAL_RETRY_MS * 2 ** failures, MAX_RETRY_MS) * (0.5 + Math.random() / 2);

/** Reconnecting WebSocket that routes the broker's messages to subscriptions. */
class Connection {
  constructor() {
    this.subscriptionsByAlias = new Map();
    this.socket = null;
    this.failures = 0;
    session.addEventListener("change", () => this.handleTokenChange());
    session.addEventListener("renew", () => this.handleTokenChange());
    session.addEventListener("logout", () => this.disconnect(CLOSE_NORMAL));
  }

  get subscriptions() {
    return [...this.subscriptionsByAlias.values()];
  }

  add(subscription) {
    this.subscriptionsByAlias.set(subscription.alias, subscription);
    if (this.socket === null) this.connect();
    else subscription.sendSubscribe();
  }

  remove(subscription) {
    if (!this.subscriptionsByAlias.delete(subscription.alias)) return;
    if (this.subscriptionsByAlias.size === 0) this.disconnect(CLOSE_NORMAL);
    else if (subscription.isActive) this.unsubscribe(subscription.position.spuid);
  }

  /** Send a message if the socket is open. Otherwise drop it: all subscriptions are sent again when the socket opens. */
  send(message) {
    if (this.socket?.readyState === WebSocket.OPEN) this.socket.send(JSON.stringify(message));
  }

  unsubscribe(spuid) {
    this.send({ unsubscribe: { spuid, alias: UNSUBSCRIBE_ALIAS, ...authorizationMember() } });
  }

  connect() {
    clearTimeout(this.retryTimer);
    const url = new URL(paths.subscribe, location.href);
    url.protocol = url.protocol.replace("http", "ws");
    this.socket = new WebSocket(url);
    this.socket.onopen = () => this.subscriptions.forEach(subscription => subscription.sendSubscribe());
    this.socket.onmessage = event => this.handleMessage(JSON.parse(event.data));
    this.socket.onclose = ({ code }) =>
      code === CLOSE_HANDSHAKE_TOKEN_ENDED ? this.replaceSocket() : this.reconnect();
    this.silentHeartbeats = 0;
    this.heartbeatTimer = setInterval(() => this.checkConnection(), HEARTBEAT_MS);
  }

  disconnect(code) {
    clearTimeout(this.retryTimer);
    clearInterval(this.heartbeatTimer);
    const { socket } = this;
    if (socket === null) return;
    this.socket = socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close(code);
  }

  reconnect() {
    this.disconnect(CLOSE_RESUMABLE);
    this.retryTimer = setTimeout(() => this.connect(), retryDelayMs(this.failures));
    this.failures += 1;
    for (const subscription of this.subscriptions) subscription.handleDisconnect();
  }

  /** Continue on a new socket at once. The subscriptions count as interrupted only if that fails. */
  replaceSocket() {
    if (this.socket === null) return;
    this.disconnect(CLOSE_RESUMABLE);
    for (const subscription of this.subscriptions) subscription.isActive = false;
    this.connect();
  }

  /** Detect a connection that died without closing, which would leave stale results marked as live. */
  checkConnection() {
    this.silentHeartbeats += 1;
    if (this.silentHeartbeats > MAX_SILENT_HEARTBEATS) this.reconnect();
    else if (this.silentHeartbeats > 1) this.send(PING);
  }

  handleTokenChange() {
    if (!hasOwnToken()) return this.replaceSocket();
    if (this.subscriptions.some(({ isActive }) => isActive)) this.send({ renew: authorizationMember() });
    for (const subscription of this.subscriptions) if (subscription.isWaitingForToken) subscription.sendSubscribe();
  }

  handleMessage(message) {
    this.silentHeartbeats = 0;
    const { alias, spuid } = message.notification ?? message;
    const subscription =
      this.subscriptionsByAlias.get(alias) ??
      this.subscriptions.find(({ position }) => spuid && position.spuid === spuid);
    if (message.notification) {
      this.failures = 0;
      if (subscription) subscription.handleNotification(message.notification);
      else this.unsubscribe(spuid); // it was closed before the broker responded
    } else if (message.renewed) {
      for (const { isActive, callbacks } of this.subscriptions) if (isActive) callbacks.onLive();
    } else if (message.error) {
      if (subscription) subscription.handleError(message);
      else if (!alias && !spuid) this.handleConnectionError(message);
      if (message.status_code !== 401) return;
      session.dispatchEvent(new Event("unauthorized"));
      if (!hasOwnToken() && this.socket !== null) this.reconnect();
    }
  }

  /** Handle an error that names no subscription. It concerns the pending requests, or else a rejected token. */
  handleConnectionError(message) {
    for (const subscription of this.subscriptions) {
      if (!subscription.isActive) subscription.handleError(message);
      else if ([401, 403].includes(message.status_code))
        subscription.callbacks.onInterrupted(message.error_description);
    }
  }
}

export const connection = new Connection();
