// A subscription in SEPA's SPARQL 1.1 Subscribe Language, with the broker's `resume`. After a lost connection it receives
// the changes that it missed, or new initial results if the broker has restarted. If the broker ends it because the
// client's rights have changed, it starts again with the new rights.

import { connection, retryDelayMs } from "./connection.js";
import { authorizationMember } from "./session.js";

const TOKEN_EXPIRED_ERROR = "invalid_grant";
const BUSY_ERRORS = new Set(["too_many_requests", "overloaded", "shutting_down"]);
const ACCESS_STATUSES = new Set([401, 403]);
let subscriptionCount = 0;

/** Subscription to one query on the page's shared connection. */
export class Subscription {
  /**
   * @param callbacks `onNotification(notification)`; `onLive()` whenever the results are known to be current;
   *   `onInterrupted(reason)` when they may be stale; and `onEnd(reason, status)` if the broker rejects the
   *   subscription, or ends it for good.
   */
  constructor(sparql, callbacks, graphs = {}) {
    this.sparql = sparql;
    this.graphs = graphs;
    this.callbacks = callbacks;
    this.alias = `page-${(subscriptionCount += 1)}`;
    this.position = {}; // { spuid, sequence } of the last notification
    this.isActive = false; // whether the broker has accepted the subscription on the current socket
    this.hasBeenActive = false;
    this.isWaitingForToken = false;
    this.failures = 0;
    connection.add(this);
  }

  sendSubscribe() {
    clearTimeout(this.retryTimer);
    this.isWaitingForToken = false;
    const { sparql, alias, graphs, position } = this;
    connection.send({ subscribe: { ...graphs, sparql, alias, ...authorizationMember(), resume: position } });
  }

  handleNotification(notification) {
    this.isActive = this.hasBeenActive = true;
    this.failures = 0;
    this.position = { spuid: notification.spuid, sequence: notification.sequence };
    this.callbacks.onNotification(notification);
    this.callbacks.onLive();
  }

  handleError({ error, error_description: description = error, status_code: status }) {
    // A query that has worked before probably timed out because many clients are reconnecting at once.
    const isBusy = BUSY_ERRORS.has(error) || (error === "timeout" && this.hasBeenActive);
    if (error === TOKEN_EXPIRED_ERROR) {
      this.isWaitingForToken = !this.isActive; // an active subscription is paused until the connection renews the token
      this.callbacks.onInterrupted(description);
    } else if (isBusy) {
      this.retry(`The broker is busy (${description}). Retrying…`);
    } else if (this.isActive && ACCESS_STATUSES.has(status)) {
      this.retry("Your access has changed. Retrying…");
    } else {
      this.isActive = false;
      this.close();
      this.callbacks.onEnd(description, status);
    }
  }

  /** Subscribe again after a delay. */
  retry(reason) {
    if (this.isActive) this.position = {}; // the broker has ended the subscription, so there is nothing to resume
    this.isActive = false;
    clearTimeout(this.retryTimer);
    this.retryTimer = setTimeout(() => this.sendSubscribe(), retryDelayMs(this.failures));
    this.failures += 1;
    this.callbacks.onInterrupted(reason);
  }

  handleDisconnect() {
    clearTimeout(this.retryTimer);
    this.isActive = false;
    this.callbacks.onInterrupted("The connection to the broker is lost. Retrying…");
  }

  close() {
    clearTimeout(this.retryTimer);
    connection.remove(this);
  }
}
