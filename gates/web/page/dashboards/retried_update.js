// Updates that the broker applies only once, however often they are sent.

import { sendUpdate } from "../api/broker.js";
import { retryDelayMs } from "../api/connection.js";

const MAX_ATTEMPTS = 3;

/** Return random bytes in hexadecimal. Browsers offer crypto.randomUUID only on HTTPS and localhost. */
export const randomHex = byteCount =>
  Array.from(crypto.getRandomValues(new Uint8Array(byteCount)), byte => byte.toString(16).padStart(2, "0")).join("");

/** Return whether the broker may have applied an update in spite of this error. */
export const isOutcomeUnknown = ({ status }) => !status || status >= 500;

/** Send an update as `sendUpdate` does, and repeat it under the same idempotency key if the response is lost. */
export async function sendWithRetries(sparql, idempotencyKey = randomHex(16)) {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await sendUpdate(sparql, {}, idempotencyKey);
    } catch (error) {
      if (!isOutcomeUnknown(error) || attempt === MAX_ATTEMPTS) throw error;
      await new Promise(resolve => setTimeout(resolve, retryDelayMs(attempt - 1)));
    }
  }
}
