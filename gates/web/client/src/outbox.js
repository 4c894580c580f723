// The queue that gets a client's updates applied in order and exactly once.
//
// One request is in flight at a time. Each update has a numbered idempotency key, so the broker recognizes a retry, also
// one that the browser makes by itself. When the client gives an update up, a copy may still be on its way. The broker
// refuses that copy once it has applied a higher number, so the order holds even then.
//
// The outbox always deals with the oldest update. If the last attempt has ended in a receipt with counts, that update's
// request is a "bundle" that also carries the following ones, whose outcomes then wait for their turn. After a failure,
// the oldest update travels alone.
//
// Keys belong to a user. An update is therefore always sent as the user who made it, also after a logout.

import { InterruptibleDelay, computeRetryDelay } from "./backoff.js";
import {
  BrokerError,
  ConnectionLost,
  ConnectionSilent,
  callApplication,
  isTemporary,
  isUpdateTooSlow,
} from "./errors.js";
import { identifyUser } from "./login.js";

const REFUSAL_CODES = new Set(["overloaded", "not_the_writer", "journal_damaged"]);
const NO_TOKEN_CODE = "invalid_request";
const MAX_OUTBOX_CHARS = 64 * 1024 * 1024;
const MAX_BUNDLE_UPDATES = 50;
const MAX_BUNDLE_CHARS = 200_000;
// After a bundle has ended early, the next one has at most this many times as many updates as were answered.
const BUNDLE_GROWTH_FACTOR = 4;
const BUNDLE_PAUSE_MS = 60_000;
// A proxy that delays only real updates looks like silence, so later attempts at the same update get their full time.
const MAX_SILENCES = 2;

/** Return whether the broker may have applied an update in spite of this error. */
const isOutcomeUnknown = error =>
  error instanceof ConnectionLost || (error.status >= 500 && !REFUSAL_CODES.has(error.code) && !isUpdateTooSlow(error));

/** Throw the error of an update. If the broker was unavailable, the message says what has become of the update. */
function explainOutcome(error) {
  if (error?.mayBeApplied) error.message = `the update may or may not have been applied: ${error.message}`;
  else if (error instanceof ConnectionLost) error.message = `the update was not applied: ${error.message}`;
  throw error;
}

/** Return 128 random bits in hexadecimal. Node 18 has no global `crypto`. */
function createSenderName() {
  const words = new Uint32Array(4).map(() => Math.random() * 2 ** 32);
  globalThis.crypto?.getRandomValues(words);
  return Array.from(words, word => word.toString(16).padStart(8, "0")).join("");
}

export class Outbox {
  #requests;
  #retryMs;
  #senderName;
  #updateCount = 0;
  #queue = new Set();
  #queuedChars = 0;
  #countReaders = new Set();
  #isDelivering = false;
  #retryDelay = new InterruptibleDelay();
  #failingSince; // the first failure since the broker last applied or finally refused an update
  #gaveUpAt = -Infinity;
  #mayBundle = false;
  #bundlesPausedUntil = 0;
  #maxBundleUpdates = MAX_BUNDLE_UPDATES;

  /** A store of the number of updates that are neither applied nor rejected. */
  unsaved = {
    getSnapshot: () => this.#queue.size,
    subscribe: reader => {
      const notify = () => callApplication(reader, this.#queue.size);
      this.#countReaders.add(notify);
      notify();
      return () => void this.#countReaders.delete(notify);
    },
  };

  constructor(requests, retryMs) {
    this.#requests = requests;
    this.#retryMs = retryMs;
  }

  /**
   * Queue an update, and resolve to the broker's response. A BrokerError gets the property `mayBeApplied`. With the
   * `name` of an update of the broker, `text` has its values.
   */
  send({ name, text }, login, { key, parameters = {}, signal }) {
    signal?.throwIfAborted();
    if (this.#queue.size > 0 && this.#queuedChars + text.length > MAX_OUTBOX_CHARS) {
      const description = `the outbox is full: ${this.#queue.size} updates are waiting for the broker`;
      const error = new BrokerError({ error: "outbox_full", status_code: 0, error_description: description });
      throw Object.assign(error, { mayBeApplied: false });
    }
    this.#senderName ??= createSenderName();
    const update = {
      name,
      text,
      key: key ?? `${this.#senderName}:${++this.#updateCount}`,
      hasOwnKey: key !== undefined && key !== null,
      parameters,
      login,
      queuedAt: performance.now(),
      mayBeApplied: false,
    };
    setToken(update, login.getToken());
    const cancel = () => update.hasLeft || this.#finish(update, update.reject, signal.reason);
    signal?.addEventListener("abort", cancel);
    const delivery = new Promise((resolve, reject) => Object.assign(update, { resolve, reject }));
    this.#queue.add(update);
    this.#queuedChars += text.length;
    this.#deliverAll();
    this.#countReaders.forEach(notify => notify());
    return signal ? delivery.finally(() => signal.removeEventListener("abort", cancel)) : delivery;
  }

  /** End the delay before a retry, because another connection has reached the broker. */
  retryNow() {
    this.#retryDelay.interrupt();
  }

  #finish(update, settle, outcome) {
    if (!this.#queue.delete(update)) return;
    this.#queuedChars -= update.text.length;
    settle(outcome);
    this.#countReaders.forEach(notify => notify());
  }

  async #deliverAll() {
    if (this.#isDelivering) return;
    this.#isDelivering = true;
    for (const update of this.#queue) {
      try {
        this.#finish(update, update.resolve, await this.#deliver(update).catch(explainOutcome));
      } catch (error) {
        this.#finish(update, update.reject, error);
      }
    }
    this.#isDelivering = false;
    this.#failingSince = undefined;
  }

  /** Only the time since an attempt has failed counts against `retryMs`, and not the wait for a response. */
  #getDeadline(update) {
    return Math.max(update.queuedAt, this.#failingSince ?? Infinity) + this.#retryMs;
  }

  async #deliver(update) {
    if (this.#getDeadline(update) <= this.#gaveUpAt) {
      throw Object.assign(new ConnectionLost("the broker is unavailable"), { mayBeApplied: update.mayBeApplied });
    }
    let doubtfulError; // one after which a retry is safe only if the broker proves to recognize keys
    for (let failures = 0, silences = 0; this.#queue.has(update); ) {
      let isSent = false;
      try {
        const token = await update.token;
        if (!this.#queue.has(update)) return; // it is cancelled
        isSent = true;
        if (doubtfulError && !(await this.#requests.recognizesKeys(token))) {
          this.#failingSince = undefined;
          return Promise.reject(doubtfulError);
        }
        const response = await this.#attempt(update, token, silences < MAX_SILENCES);
        this.#failingSince = undefined;
        this.#mayBundle = Number.isInteger(response.receipt?.added);
        return response;
      } catch (error) {
        if (!(error instanceof BrokerError)) throw error; // from the token function
        error.mayBeApplied = update.mayBeApplied ||= isSent && isOutcomeUnknown(error);
        if (error instanceof ConnectionSilent) {
          silences++;
          this.#mayBundle = false;
          continue;
        }
        // That code comes from a follower without its leader, but also from a remote store.
        const mayIgnoreKeys = error.code === "sparql11_endpoint" || this.#requests.areKeysIgnored === undefined;
        if (update.mayBeApplied && mayIgnoreKeys) doubtfulError ??= error;
        const isRetryable = isSent ? this.#mayRetry(error, update) : isTemporary(error);
        if (!isRetryable) {
          // The token function hears of a guest's refusal too, so that it can ask the user to log in.
          if (isSent && error.status === 401) this.#replaceToken(update.login, update.tokenText);
          this.#failingSince = undefined;
          throw error;
        }
        await this.#waitForRetry(update, error, failures++);
        if (!isSent) setToken(update, update.login.getToken());
        else if (error.status === 401) await this.#replaceToken(update.login, await update.token);
      }
    }
  }

  /** Wait before the next attempt at an update, or throw its `error` if its time is up. */
  async #waitForRetry(update, error, failures) {
    const now = performance.now();
    this.#mayBundle = false;
    this.#failingSince ??= now;
    const remainingMs = this.#getDeadline(update) - now;
    if (remainingMs > 0) return this.#retryDelay.wait(Math.min(computeRetryDelay(failures), remainingMs));
    if (error.status !== 401) this.#gaveUpAt = now; // a refused login says nothing about the updates of others
    throw error;
  }

  #mayRetry(error, { login, tokenText }) {
    if (isUpdateTooSlow(error)) return false; // each attempt would hold up all other updates
    // A remote store ignores keys, so it would apply a retry again.
    if (this.#requests.areKeysIgnored && isOutcomeUnknown(error)) return false;
    // A guest's update is never sent with a later token, so a retry cannot help it. But a 401 from a proxy or a host
    // application may only ask for new cookies.
    if (error.status === 401) return login.canRenew && (Boolean(tokenText) || error.code !== NO_TOKEN_CODE);
    return isTemporary(error) || (error.status >= 500 && ["http_error", "store_error"].includes(error.code));
  }

  /** Return the broker's response to an update. Send the update first, unless it has an outcome from a bundle. */
  async #attempt(update, token, detectsSilence) {
    update.hasLeft = true;
    if (!update.outcome) await this.#sendBundle(update, token, detectsSilence);
    const outcome = update.outcome ?? (await this.#requests.postUpdate(update, token, detectsSilence).catch(e => e));
    update.outcome = undefined;
    // Nothing overtakes an update of a bundle that has failed. So this one was applied, and its receipt is gone.
    if (outcome.code === "idempotency_key_out_of_order" && !update.hasOwnKey) return { receipt: {}, replayed: true };
    if (outcome instanceof Error) throw outcome;
    return outcome;
  }

  /** Send the oldest update together with the following ones if that is possible, and store their outcomes. */
  async #sendBundle(oldest, token, detectsSilence) {
    const bundle = this.#chooseBundle(oldest, token);
    if (bundle.length < 2) return;
    for (const update of bundle) update.hasLeft = true;
    try {
      const outcomes = await this.#requests.postBundle(bundle, token, detectsSilence);
      bundle.forEach((update, index) => void (update.outcome = outcomes[index]));
      this.#maxBundleUpdates = MAX_BUNDLE_UPDATES;
      if (outcomes.length < bundle.length) {
        this.#maxBundleUpdates = Math.min(BUNDLE_GROWTH_FACTOR * outcomes.length, MAX_BUNDLE_UPDATES);
      }
    } catch (error) {
      this.#mayBundle = false;
      for (const update of bundle) update.mayBeApplied ||= isOutcomeUnknown(error);
      // Any other refusal comes from an older broker or from a proxy's rule, and need not apply to a single update.
      if (isOutcomeUnknown(error) || isTemporary(error) || error.status === 401) throw error;
      this.#bundlesPausedUntil = performance.now() + BUNDLE_PAUSE_MS;
    }
  }

  #chooseBundle(oldest, token) {
    const bundle = [];
    if (!this.#mayBundle || performance.now() < this.#bundlesPausedUntil) return bundle;
    let charCount = 0;
    for (const update of this.#queue) {
      charCount += update.text.length;
      const isSameUser = update === oldest || (update.hasToken && update.tokenText === token);
      if (!isSameUser || charCount > MAX_BUNDLE_CHARS || bundle.length === this.#maxBundleUpdates) break;
      bundle.push(update);
    }
    return bundle;
  }

  /** Give the updates with a refused token a new one of the same user, if there is one. */
  async #replaceToken(login, refusedToken) {
    login.reportRefusal(refusedToken);
    const token = await login.getToken().catch(() => refusedToken);
    if (identifyUser(token) !== identifyUser(refusedToken)) return;
    for (const update of this.#queue) {
      if (update.login === login && update.hasToken && update.tokenText === refusedToken) setToken(update, token);
    }
  }
}

/** Give an update a token, or the promise of one. A failure is handled when the update's turn comes. */
function setToken(update, token) {
  update.hasToken = false;
  update.token = Promise.resolve(token);
  update.token.then(
    tokenText => Object.assign(update, { hasToken: true, tokenText }),
    () => {},
  );
}
