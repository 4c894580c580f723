// One subscription: its phase in the protocol, and the results and status that the application sees.
//
// | phase     | meaning                                            | next                    |
// |-----------|----------------------------------------------------|-------------------------|
// | due       | To be requested once there are a socket and token. | requested               |
// | requested | The broker has not replied yet.                    | active, delayed, failed |
// | active    | The broker sends the changes.                      | due, delayed, failed    |
// | delayed   | To be requested again after a temporary error.     | due                     |
// | failed    | Refused for good, at least for this token.         | due, with another token |
//
// A lost socket makes all but the failed subscriptions due. If no token can be obtained, the due ones become delayed or
// failed.
//
// No method but `report` calls the observer. So the connection can change several subscriptions before the application
// learns of any.

import { callApplication, isAccessRefused } from "./errors.js";
import { ResultList } from "./result_list.js";

export class Subscription {
  phase = "due";
  position = {}; // { spuid, sequence } of the last notification received
  timeouts = 0;
  results = new ResultList();
  resultsVersion = 0;
  status = "loading";
  error;
  warning; // about mistakes in the query
  #notifications = []; // received, but not yet part of the results
  #observer;
  #reports = [];
  #hasResults = false;

  /** The `observer` has the functions `onChange({ added, removed, first })` and `onStatus(status, error)`. */
  constructor(alias, query, parameters, observer) {
    this.alias = alias;
    this.query = query;
    this.parameters = parameters;
    this.#observer = observer;
  }

  get hasResults() {
    return this.#hasResults;
  }

  /** Return whether a notification is this subscription's, and not one for an earlier request with the same alias. */
  expects({ spuid, sequence }) {
    if (this.phase === "requested" && sequence === 0) return true;
    return ["requested", "active"].includes(this.phase) && spuid === this.position.spuid;
  }

  receive(notification) {
    this.phase = "active";
    this.position = { spuid: notification.spuid, sequence: notification.sequence };
    if (notification.sequence === 0) this.warning = notification.warning;
    this.#notifications.push(notification);
  }

  /** Make the received notifications part of the results. */
  commit(isBehind) {
    if (this.phase !== "active") return;
    if (this.#notifications.length > 0) {
      const first = !this.#hasResults;
      const change = this.results.apply(this.#notifications.splice(0));
      this.#hasResults = true;
      if (change || first) this.#recordChange({ added: [], removed: [], ...change, first });
    }
    this.#setStatus(isBehind ? "behind" : "live");
  }

  markBehind() {
    if (this.status === "live") this.#setStatus("behind");
  }

  /** Show that the results are not being updated for now. */
  interrupt(error) {
    this.#setStatus(this.#hasResults ? "offline" : "loading", error);
  }

  /** Prepare to start from new initial results, because the broker has ended the subscription. */
  restart() {
    this.phase = "due";
    this.position = {};
    this.#notifications = [];
  }

  fail(error) {
    if (isAccessRefused(error)) this.#removeRows();
    this.restart();
    this.phase = "failed";
    this.#setStatus("failed", error);
  }

  /** Remove all rows, and start again. */
  clear() {
    this.#removeRows();
    this.restart();
    this.timeouts = 0;
    this.status = undefined; // so that the observer also hears of it while the subscription is loading
    this.#setStatus("loading");
  }

  /** Tell the observer what has happened since the last call. */
  report() {
    while (this.#reports.length > 0) callApplication(this.#reports.shift());
  }

  detachObserver() {
    this.#observer = undefined;
  }

  #removeRows() {
    const removed = this.results.list();
    this.results = new ResultList();
    this.#hasResults = false;
    if (removed.length > 0) this.#recordChange({ added: [], removed, first: false });
  }

  #recordChange(change) {
    this.resultsVersion++;
    this.#reports.push(() => this.#observer?.onChange(change));
  }

  #setStatus(status, error) {
    if (status === this.status && error?.code === this.error?.code) return;
    this.status = status;
    this.error = error;
    this.#reports.push(() => this.#observer?.onStatus(status, error));
  }
}

/** Change several subscriptions, and only then tell their observers. */
export function changeTogether(subscriptions, change) {
  const list = [...subscriptions];
  for (const subscription of list) change(subscription);
  for (const subscription of list) subscription.report();
}
