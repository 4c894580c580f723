// The error of a request that has got no response. Unlike an error in the page's own code, it may pass.

/** What the user reads in place of the browser's own words, such as "Failed to fetch". */
export const NO_RESPONSE_MESSAGE = "the broker did not respond; it may be stopped, or the network may be down";

/** Error of a request whose response did not arrive, or was not the broker's. */
export class ConnectionError extends Error {}

/** Await a step of a request. Throw its failure as a ConnectionError, unless the caller has aborted the request. */
export async function awaitNetwork(step) {
  try {
    return await step;
  } catch (error) {
    if (error.name === "AbortError") throw error;
    const message = error.name === "TimeoutError" ? "the broker did not respond in time" : NO_RESPONSE_MESSAGE;
    throw new ConnectionError(message, { cause: error });
  }
}

/** Parse the body of a successful response. Text that is not JSON comes from a proxy or a network's login page. */
export function parseResponse(text) {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new ConnectionError("the response is not from the broker", { cause: error });
  }
}
