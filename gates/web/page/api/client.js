// The page's instance of the JavaScript client, which carries all subscriptions and updates.

import { Triplewire } from "../triplewire.js";
import { describePasswordProxy } from "./login_requests.js";
import { currentToken, hasOwnToken, session } from "./session.js";
import { paths } from "./settings.js";

const RETRY_MS = 3000; // a person is waiting, and can try again
const TIMEOUT_MS = 600_000;

const disconnectedSubscriptions = new Set();

/** Source of the event "change", which says that the result of `isReconnecting` has changed. */
export const connection = new EventTarget();
/** Return whether any subscription is waiting for a connection to the broker. */
export const isReconnecting = () => disconnectedSubscriptions.size > 0;

function setDisconnected(subscription, isDisconnected) {
  const wasReconnecting = isReconnecting();
  if (isDisconnected) disconnectedSubscriptions.add(subscription);
  else disconnectedSubscriptions.delete(subscription);
  if (isReconnecting() !== wasReconnecting) connection.dispatchEvent(new Event("change"));
}

/** The client, which also tracks whether its subscriptions are connected, and lets them outlast a refused token. */
class PageClient extends Triplewire {
  subscribe(sparql, listener, options = {}) {
    const subscription = Symbol();
    const onStatus = (status, error) => {
      setDisconnected(subscription, status !== "failed" && error?.status === 0);
      options.onStatus?.(status, error);
    };
    let stop;
    const start = () => {
      stop = super.subscribe(sparql, listener, { ...options, onStatus, failed });
    };
    // The client gives up on a token after a while. The page either gets another one, or ends the login.
    const failed = error => {
      if (error.status !== 401 || !hasOwnToken()) return options.failed?.(error);
      const timer = setTimeout(start, RETRY_MS);
      stop = () => clearTimeout(timer);
    };
    start();
    return () => {
      stop();
      setDisconnected(subscription, false);
    };
  }
}

export const client = new PageClient(location.origin, {
  paths,
  rows: "json",
  retryMs: RETRY_MS,
  timeoutMs: TIMEOUT_MS,
  token({ refused }) {
    if (refused) session.dispatchEvent(new Event("unauthorized"));
    return currentToken();
  },
  async fetch(url, options) {
    const response = await fetch(url, options);
    const explanation = describePasswordProxy(response);
    return explanation ? new Response(explanation, { status: response.status }) : response;
  },
});

session.addEventListener("change", () => client.refreshToken());
session.addEventListener("renew", () => client.refreshToken());

/** Tell the user why a subscription is being retried. */
export function describeInterruption({ status, description }) {
  if (status === 0) return "The connection to the broker is lost. Retrying…";
  if (status === 401) return description;
  return status === 403 ? "Your access has changed. Retrying…" : `The broker is busy (${description}). Retrying…`;
}
