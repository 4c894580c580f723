// The client's errors, and which of them are temporary.

// The status alone is not enough: over a WebSocket, these errors have the status 500, as in SEPA's protocol.
const TEMPORARY_CODES = new Set(["too_many_requests", "overloaded", "shutting_down", "timeout", "sparql11_endpoint"]);
const TEMPORARY_STATUSES = new Set([429, 502, 503, 504]);
const OWN_GATEWAY_CODES = new Set(["timeout", "sparql11_endpoint"]); // the broker's own 504 and 502
const LOGIN_REFUSAL_CODES = new Set(["invalid_client", "not_admitted"]);
// The broker addresses people who write HTTP requests themselves, but an application shows its errors to its users.
const NO_TOKEN_DESCRIPTION = "no token: send Authorization: Bearer";

/** An error response from the broker, or from a proxy in front of it. */
export class BrokerError extends Error {
  constructor({ error, status_code: status, error_description: text = error, results }) {
    const description = text === NO_TOKEN_DESCRIPTION ? "log in first" : text;
    super(`${description} (${error}, ${status})`);
    this.code = error;
    this.status = status;
    this.description = description;
    if (results) this.results = results;
  }
}

/** A lost connection, or a missing response. An update that fails in this way may have been applied. */
export class ConnectionLost extends BrokerError {
  constructor(description, cause) {
    super({ error: "connection_lost", status_code: 0, error_description: description });
    this.message = description;
    this.cause = cause;
  }
}

/** A connection has stopped carrying data without being closed. Its request can be repeated at once. */
export class ConnectionSilent extends ConnectionLost {
  constructor() {
    super("the connection to the broker has fallen silent");
  }
}

/** The token function failed for a subscription. The subscription is still active, and the client tries again. */
export class TokenError extends BrokerError {
  constructor(cause) {
    const description = `the token function failed: ${cause?.message ?? cause}`;
    super({ error: "token_failed", status_code: 0, error_description: description });
    this.cause = cause;
  }
}

/** The broker lacks the points of a part of the requested period. */
export class HistoryIncomplete extends BrokerError {
  constructor(name, periods) {
    const texts = periods.map(({ from, to }) => `${from?.toISOString() ?? ".."}/${to?.toISOString() ?? ".."}`);
    const description = `this broker lacks the points of ${name} for ${texts.join(", ")}`;
    super({ error: "history_incomplete", status_code: 0, error_description: description });
    this.periods = periods;
  }
}

/** Return whether the same request may succeed later. */
export const isTemporary = error =>
  error instanceof ConnectionLost || TEMPORARY_STATUSES.has(error.status) || TEMPORARY_CODES.has(error.code);

/** Return whether an update took too long. All timeouts have the same code, but each names its limit. */
export const isUpdateTooSlow = error => error.code === "timeout" && error.description.includes("limits.update_s");

/** Return whether an HTTP error says that the broker is stopping, or that a proxy cannot reach it. */
export const isBrokerAway = ({ status, code }) =>
  status === 503
    ? ["http_error", "shutting_down"].includes(code)
    : [502, 504].includes(status) && !OWN_GATEWAY_CODES.has(code);

/** Return whether an error means that the user may not see the rows of a query. */
export const isAccessRefused = error => [401, 403].includes(error.status) || LOGIN_REFUSAL_CODES.has(error.code);

/** Call the application's callback. An exception is reported as uncaught, and does not interrupt the client. */
export function callApplication(callback, ...values) {
  try {
    callback?.(...values);
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}

const MAX_REMEMBERED_WARNINGS = 256;

/** Return a function that logs the broker's warnings, of which each is one line, unless it has logged them before. */
export function createWarningLog() {
  const logged = new Set();
  return warnings => {
    for (const warning of warnings.split("\n")) {
      if (!warning || logged.has(warning)) continue;
      if (logged.size === MAX_REMEMBERED_WARNINGS) logged.clear();
      logged.add(warning);
      console.warn(`Triplewire: ${warning}`);
    }
  };
}

/** Log a warning about the application's use of the client, once. */
export const logMistake = createWarningLog();
