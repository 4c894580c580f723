// The one WebSocket that carries all subscriptions of a client, and their recovery from errors.
//
// The socket is open while there are subscriptions, and serves one user. The token travels inside the messages, because
// a browser cannot set a WebSocket's headers. Without a token, the cookies of the handshake may admit the client, and
// only a new socket has new cookies. So the client treats a refused login like a lost connection: it opens a new
// socket, gets a new token, and resumes. A script cannot see why a handshake has failed, so the client then asks by HTTP.
//
// A subscription has two identifiers: the client chooses its "alias", and the broker assigns its "spuid".
// subscription.js has the phases of a subscription, and steps.js decides when the application sees a notification.

import { RetryTimer } from "./backoff.js";
import { BrokerError, ConnectionLost, TokenError, isAccessRefused, isTemporary } from "./errors.js";
import { identifyUser } from "./login.js";
import { Socket } from "./socket.js";
import { Steps } from "./steps.js";
import { Subscription, changeTogether } from "./subscription.js";

const CLOSE_NORMAL = 1000; // the broker ends the subscriptions
const CLOSE_TOO_LARGE = 1009;
const CLOSE_RESUMABLE = 4000; // the broker retains the subscriptions for a while
const CLOSE_HANDSHAKE_TOKEN_ENDED = 4010;
// About 30 seconds of retries. A time limit would also expire during an outage, or in a sleeping tab.
const MAX_REFUSED_TOKENS = 12;
// A handshake may have failed for another reason, if its cookies are not those of an HTTP request.
const MAX_REFUSED_HANDSHAKES = 2;
const MAX_TIMEOUTS = 3; // of a query that has never had results, and may simply be too slow
const MAX_UNSEEN_PAUSE_MS = 2000;
const MIN_RENEWAL_MS = 500;
const MAX_RENEWAL_MS = 2 ** 31 - 1;
const EXTENSIONS = { order: true, steps: true, lag: true };

export class Connection {
  /** A number that rises with each change of user, and whenever the user loses access to rows. */
  userVersion = 0;
  #login;
  #user; // whose rows the subscriptions have
  #token; // the last one sent on this socket
  #tokenRequest; // an object that identifies the pending request for a token
  #refusedTokens = 0;
  #refusedHandshakes = 0;
  #network;
  #outage; // the error that has closed the last socket, until another one opens
  #renewalTimer;
  #socket;
  #steps;
  #subscriptionsByAlias = new Map();
  #aliasCount = 0;
  #aliasesToCancel = [];
  #endingSpuids = new Set(); // those whose unsubscribe request has no reply yet
  #reconnectTimer = new RetryTimer(() => this.#socket.open());
  #requestTimer = new RetryTimer(() => {
    for (const subscription of this.#inPhase("delayed")) subscription.phase = "due";
    this.#sendRequests();
  });

  /**
   * `network` has the functions `fetchLoginRefusal()`, `onSilent()`, `onWarning(text)`, and `onRestored()` for the end
   * of an outage.
   */
  constructor(createSocket, heartbeatMs, login, network) {
    this.#login = login;
    this.#network = network;
    this.#socket = new Socket(createSocket, heartbeatMs, {
      onOpen: () => {
        if (this.#outage) network.onRestored();
        this.#outage = undefined;
        this.#refusedHandshakes = 0;
        this.#sendRequests();
      },
      onMessage: message => this.#handleMessage(message),
      onLost: loss => this.#handleLoss(loss),
    });
    this.#steps = new Steps(this.#socket, () => this.#running);
  }

  get #running() {
    return this.#inPhase("due", "requested", "active", "delayed");
  }

  get #hasRequests() {
    for (const { phase } of this.#subscriptionsByAlias.values()) if (phase === "requested") return true;
    return false;
  }

  #inPhase(...phases) {
    return [...this.#subscriptionsByAlias.values()].filter(({ phase }) => phases.includes(phase));
  }

  subscribe(query, parameters, observer) {
    if (!this.#reconnectTimer.isPending) this.#socket.open();
    const subscription = new Subscription(`js${++this.#aliasCount}`, String(query), parameters, observer);
    this.#subscriptionsByAlias.set(subscription.alias, subscription);
    if (this.#outage) {
      subscription.interrupt(this.#outage);
      queueMicrotask(() => subscription.report());
    }
    this.#sendRequests();
    return subscription;
  }

  unsubscribe(subscription) {
    const { alias, phase, position } = subscription;
    subscription.detachObserver();
    if (!this.#subscriptionsByAlias.delete(alias)) return;
    subscription.restart();
    this.#steps.release(subscription);
    if (phase === "active") this.#sendUnsubscribe(position.spuid);
    if (phase === "requested") this.#aliasesToCancel.push(alias);
    this.#sendCancels();
    // A subscription that replaces this one right away keeps the socket.
    queueMicrotask(() => this.#closeIfIdle());
  }

  /** Resolve when the subscriptions include an update that the broker has just applied. */
  waitForUpdate(position) {
    this.#reconnectTimer.expire(); // the broker is evidently back
    return this.#steps.waitForUpdate(position);
  }

  /** Ping the broker now, and reconnect if it stays silent. */
  check() {
    this.#socket.check();
  }

  /** Clear all rows, and subscribe again as the user of `login`. */
  changeUser(login) {
    this.#login = login;
    this.#user = undefined;
    this.#refusedTokens = 0;
    this.userVersion++;
    const subscriptions = [...this.#subscriptionsByAlias.values()];
    for (const subscription of subscriptions) subscription.clear();
    this.#replaceSocket(CLOSE_NORMAL);
    for (const subscription of subscriptions) subscription.report();
  }

  /** Change the user if the token function has returned another user's token. */
  checkUser(login, token) {
    if (login === this.#login && this.#user && this.#user !== identifyUser(token)) this.changeUser(login);
  }

  /** Present the current token or cookies to the broker, and try the failed subscriptions again. */
  refreshToken() {
    const failed = this.#inPhase("failed");
    for (const subscription of failed) subscription.restart();
    if (this.#token) this.#sendRequests();
    else this.#replaceSocket(CLOSE_RESUMABLE);
    changeTogether(failed, subscription => subscription.interrupt());
  }

  close() {
    const subscriptions = this.#running;
    this.#subscriptionsByAlias.clear();
    this.#fail(
      subscriptions,
      new BrokerError({ error: "closed", status_code: 0, error_description: "the client is closed" }),
    );
  }

  // Requests

  /** Get a token. Send it for the active subscriptions if it is new, and request the subscriptions that are due. */
  async #sendRequests() {
    if (!this.#socket.isOpen || this.#tokenRequest) return;
    const request = (this.#tokenRequest = {});
    const [outcome] = await Promise.allSettled([this.#login.getToken()]);
    if (request !== this.#tokenRequest) return;
    this.#tokenRequest = undefined;
    if (outcome.status === "rejected") return this.#handleTokenFailure(outcome.reason);

    const isReplaced = this.#token && this.#token !== outcome.value;
    this.#token = outcome.value;
    this.#user = identifyUser(this.#token);
    if (isReplaced) this.#send("renew", { alias: "renew" });
    for (const subscription of this.#inPhase("due")) {
      const { query, alias, parameters, position } = subscription;
      subscription.phase = "requested";
      this.#send("subscribe", { ...parameters, sparql: query, alias, resume: position, ...EXTENSIONS });
    }
    clearTimeout(this.#renewalTimer);
    const delayMs = Math.max(this.#login.renewAt - Date.now(), MIN_RENEWAL_MS);
    if (delayMs < MAX_RENEWAL_MS) this.#renewalTimer = setTimeout(() => this.#sendRequests(), delayMs);
  }

  #send(kind, members) {
    this.#socket.send({ [kind]: { ...members, ...(this.#token && { authorization: `Bearer ${this.#token}` }) } });
  }

  #sendUnsubscribe(spuid) {
    if (!this.#endingSpuids.has(spuid)) this.#send("unsubscribe", { spuid, alias: spuid });
    this.#endingSpuids.add(spuid);
  }

  #sendCancels() {
    if (!this.#steps.isSupported) return;
    for (const alias of this.#aliasesToCancel.splice(0)) this.#socket.send({ cancel: { alias } });
  }

  // Responses

  #handleMessage(message) {
    if (message.notification) this.#handleNotification(message.notification);
    else if (message.error) this.#handleError(message);
    else if (message.unsubscribed) this.#endingSpuids.delete(message.unsubscribed.spuid);
    else if (message.step) {
      this.#steps.handleStep(message.step);
      this.#sendCancels();
    }
  }

  #findSubscription({ alias, spuid }) {
    if (alias) return this.#subscriptionsByAlias.get(alias);
    return spuid && this.#running.find(({ position }) => position.spuid === spuid);
  }

  #handleNotification(notification) {
    const subscription = this.#findSubscription(notification);
    if (!subscription?.expects(notification)) {
      // The cancel came too late, the broker is too old for one, or the unsubscribe has failed.
      this.#aliasesToCancel = [];
      return this.#sendUnsubscribe(notification.spuid);
    }
    this.#refusedTokens = 0;
    this.#reconnectTimer.reset();
    const isReply = subscription.phase === "requested";
    if (isReply && subscription.error) this.#requestTimer.reset();
    subscription.receive(notification);
    if (notification.warning) this.#network.onWarning(notification.warning);
    if (isReply && !this.#hasRequests) this.#socket.resetPongTimeout();
    this.#steps.handleNotification(subscription);
  }

  #handleError(message) {
    const error = new BrokerError(message);
    const subscription = this.#findSubscription(message);
    this.#endingSpuids.delete(message.alias);
    if (!message.alias && !message.spuid) {
      // Any other error without an alias or a spuid is an older broker's response to a ping.
      if (isTemporary(error)) this.#retryLater(this.#inPhase("requested"), error);
    } else if (error.status === 401) {
      this.#handleRefusedToken(error);
    } else if (subscription) {
      this.#handleSubscriptionError(subscription, error);
    }
  }

  #handleSubscriptionError(subscription, error) {
    const wasActive = subscription.phase === "active";
    if (wasActive) subscription.restart();
    if (error.status === 504 || error.code === "timeout") subscription.timeouts++;
    if (wasActive && error.code === "forbidden") {
      // The set of readable graphs has changed, for all subscriptions at once.
      this.#steps.holdFor(subscription);
      changeTogether([subscription], () => subscription.interrupt(error));
      this.#sendRequests();
    } else if (isTemporary(error) && (subscription.hasResults || subscription.timeouts < MAX_TIMEOUTS)) {
      this.#retryLater([subscription], error);
    } else {
      this.#fail([subscription], error);
    }
  }

  #handleRefusedToken(error) {
    this.#login.reportRefusal(this.#token);
    if (!this.#login.canRenew || ++this.#refusedTokens >= MAX_REFUSED_TOKENS) this.#fail(this.#running, error);
    else if (this.#refusedTokens === 1 && this.#token) this.#replaceExpiredToken(error);
    else this.#reconnectLater(error);
  }

  /** Resume with a new token. Tokens expire routinely, so the application sees `error` only if that takes long. */
  #replaceExpiredToken(error) {
    this.#replaceSocket(CLOSE_RESUMABLE);
    const interrupt = () => changeTogether(this.#inPhase("due"), subscription => subscription.interrupt(error));
    this.#renewalTimer = setTimeout(interrupt, MAX_UNSEEN_PAUSE_MS); // a new token clears this timer
  }

  #handleTokenFailure(cause) {
    const isSecretRefused = cause instanceof BrokerError && [400, 401, 403].includes(cause.status);
    if (isSecretRefused) this.#fail(this.#inPhase("due"), cause);
    else this.#retryLater(this.#inPhase("due"), new TokenError(cause));
  }

  #handleLoss({ code, hasOpened, isSilent }) {
    if (code === CLOSE_HANDSHAKE_TOKEN_ENDED) return this.#replaceSocket(CLOSE_RESUMABLE);
    const [longest] = this.#inPhase("requested").sort((a, b) => b.query.length - a.query.length);
    this.#reconnectLater(new ConnectionLost("the connection to the broker is lost"));
    if (!hasOpened) this.#checkLogin();
    else if (isSilent) this.#network.onSilent();
    if (code !== CLOSE_TOO_LARGE || !longest) return;
    // Sending that query again would cut off the other subscriptions forever.
    this.#fail(
      [longest],
      new BrokerError({ error: "too_large", status_code: 413, error_description: "the query is too long" }),
    );
  }

  async #checkLogin() {
    const refusal = await this.#network.fetchLoginRefusal();
    if (!this.#outage) return;
    this.#refusedHandshakes = refusal ? this.#refusedHandshakes + 1 : 0;
    if (this.#refusedHandshakes >= MAX_REFUSED_HANDSHAKES) this.#fail(this.#running, refusal);
  }

  // Recovery

  #retryLater(subscriptions, error) {
    this.#requestTimer.schedule();
    changeTogether(subscriptions, subscription => {
      subscription.phase = "delayed";
      subscription.interrupt(error);
      this.#steps.release(subscription);
    });
  }

  #fail(subscriptions, error) {
    if (isAccessRefused(error)) this.userVersion++;
    for (const subscription of subscriptions) {
      subscription.fail(error);
      this.#steps.release(subscription);
    }
    this.#closeIfIdle();
    for (const subscription of subscriptions) subscription.report();
  }

  #reconnectLater(error) {
    this.#disconnect(CLOSE_RESUMABLE);
    this.#outage = error;
    this.#reconnectTimer.schedule();
    changeTogether(this.#running, subscription => subscription.interrupt(error));
  }

  /** Continue on a new socket at once. The subscriptions count as interrupted only if that fails. */
  #replaceSocket(closeCode) {
    this.#disconnect(closeCode);
    this.#refusedHandshakes = 0;
    if (this.#running.length > 0) this.#socket.open();
  }

  #closeIfIdle() {
    for (const { phase } of this.#subscriptionsByAlias.values()) if (phase !== "failed") return;
    this.#disconnect(CLOSE_NORMAL);
    this.#outage = undefined;
    this.#refusedTokens = this.#refusedHandshakes = 0;
  }

  #disconnect(closeCode) {
    this.#socket.close(closeCode);
    this.#reconnectTimer.cancel();
    this.#requestTimer.cancel();
    clearTimeout(this.#renewalTimer);
    this.#token = this.#tokenRequest = undefined;
    this.#aliasesToCancel = [];
    this.#endingSpuids.clear();
    for (const subscription of this.#running) subscription.phase = "due";
    this.#steps.reset();
  }
}
