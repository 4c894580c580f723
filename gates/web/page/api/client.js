// The page's instance of the JavaScript client, which carries all subscriptions and updates.

import { Triplewire } from "../triplewire.js";
import { describePasswordProxy } from "./login_requests.js";
import { currentToken, session } from "./session.js";
import { paths } from "./settings.js";

const RETRY_MS = 3000; // a person is waiting, and can try again
const TIMEOUT_MS = 600_000;

export const client = new Triplewire(location.origin, {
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
