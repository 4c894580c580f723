// The state of a subscription as a store, as React's `useSyncExternalStore` and Svelte expect one.

import { callApplication } from "./errors.js";

const createLoadingState = (rows = []) => ({ rows, status: "loading", error: undefined });

/** A store of { rows, status, error }. It is subscribed while it has readers. Unchanged rows stay the same objects. */
export class LiveQuery {
  #connection;
  #query;
  #parameters;
  #toRow;
  #rowsByBinding = new WeakMap();
  #readers = new Set();
  #subscription;
  #snapshot = createLoadingState();
  #resultsVersion; // the subscription's, when the snapshot was taken
  #userVersion; // the connection's, likewise

  /** Until its first results arrive, the store has the rows of the store `previous`, if those are the same user's. */
  constructor(connection, toRow, query, { parameters, previous }) {
    this.#connection = connection;
    this.#toRow = toRow;
    this.#query = query;
    this.#parameters = parameters;
    this.#userVersion = connection.userVersion;
    if (previous && previous.#connection === connection)
      this.#snapshot = createLoadingState(previous.getSnapshot().rows);
  }

  /** Return the current state, which stays the same object until something changes. */
  getSnapshot = () => {
    if (this.#userVersion !== this.#connection.userVersion) this.#snapshot = createLoadingState();
    this.#userVersion = this.#connection.userVersion;
    if (!this.#subscription) return this.#snapshot;
    const { results, resultsVersion, status, error } = this.#subscription;
    const hasNewRows = resultsVersion !== this.#resultsVersion;
    if (hasNewRows || status !== this.#snapshot.status || error !== this.#snapshot.error) {
      const rows = hasNewRows ? results.list().map(binding => this.#getRow(binding)) : this.#snapshot.rows;
      this.#snapshot = { rows, status, error };
      this.#resultsVersion = resultsVersion;
    }
    return this.#snapshot;
  };

  /** Call `reader` with the current state and with each later one. Return a function that stops the calls. */
  subscribe = reader => {
    let lastSnapshot;
    const notify = () => {
      if (lastSnapshot !== this.getSnapshot()) callApplication(reader, (lastSnapshot = this.#snapshot));
    };
    if (!this.#subscription) this.#start();
    this.#readers.add(notify);
    notify();
    return () => {
      if (this.#readers.delete(notify) && this.#readers.size === 0) this.#stop();
    };
  };

  #start() {
    const notifyReaders = () => this.#readers.forEach(notify => notify());
    const observer = { onChange: notifyReaders, onStatus: notifyReaders };
    this.#subscription = this.#connection.subscribe(this.#query, this.#parameters, observer);
    this.#resultsVersion = this.#subscription.resultsVersion;
  }

  #stop() {
    this.#snapshot = createLoadingState(this.getSnapshot().rows);
    this.#connection.unsubscribe(this.#subscription);
    this.#subscription = undefined;
  }

  #getRow(binding) {
    if (!this.#rowsByBinding.has(binding)) this.#rowsByBinding.set(binding, this.#toRow(binding));
    return this.#rowsByBinding.get(binding);
  }
}
