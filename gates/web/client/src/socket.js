// A WebSocket for JSON messages, which notices when its connection has died without closing.

const MAX_PONG_INTERVALS = 16;
// A script cannot send ping frames, but every broker responds to a request to unsubscribe.
const PING = { unsubscribe: { spuid: "urn:triplewire:ping" } };

/** A socket that can be opened again after it is closed. */
export class Socket {
  #create;
  #heartbeatMs;
  #handlers;
  #socket;
  #heartbeatTimer;
  #silentIntervals = 0;
  #pongIntervals = 1; // how many heartbeat intervals the client waits for a response to its ping

  /** `create()` returns a WebSocket. The `handlers` are `onOpen()`, `onMessage(message)` and `onLost(closeCode)`. */
  constructor(create, heartbeatMs, handlers) {
    this.#create = create;
    this.#heartbeatMs = heartbeatMs;
    this.#handlers = handlers;
  }

  get isOpen() {
    return this.#socket?.readyState === 1;
  }

  /** Connect, unless the socket is open or opening. */
  open() {
    if (this.#socket) return;
    const socket = (this.#socket = this.#create());
    const whileCurrent = handle => event => {
      if (socket !== this.#socket) return;
      this.#silentIntervals = 0;
      handle(event);
    };
    socket.onopen = whileCurrent(() => this.#handlers.onOpen());
    socket.onmessage = whileCurrent(({ data }) => {
      const message = JSON.parse(data);
      if (message.unsubscribed || message.error) this.#pongIntervals = 1;
      this.#handlers.onMessage(message);
    });
    // Node reports a refused connection by `error` alone, others by `close` as well.
    socket.onclose = socket.onerror = whileCurrent(event => this.#handlers.onLost(event?.code));
    this.#silentIntervals = 0;
    if (this.#heartbeatMs > 0) this.#heartbeatTimer = setInterval(() => this.#checkSilence(), this.#heartbeatMs);
  }

  /** Send a message if the socket is open, and otherwise drop it. */
  send(message) {
    if (this.isOpen) this.#socket.send(JSON.stringify(message));
  }

  /** Give up the connection without waiting for the closing handshake, which a dead connection never completes. */
  close(code) {
    const socket = this.#socket;
    this.#socket = undefined;
    clearInterval(this.#heartbeatTimer);
    socket?.close(code);
  }

  /**
   * Ping after a whole interval of silence, and report a loss if the silence lasts. Any message ends the silence,
   * including the error with which SEPA and older brokers respond to a ping.
   */
  #checkSilence() {
    const intervals = this.#silentIntervals++;
    if (intervals === 1) this.send(PING);
    if (intervals <= this.#pongIntervals) return;
    // The response may be stuck behind a large message on a slow link, so the next connection gets more time.
    if (this.isOpen) this.#pongIntervals = Math.min(2 * this.#pongIntervals, MAX_PONG_INTERVALS);
    this.#handlers.onLost();
  }
}
