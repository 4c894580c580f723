// Retries for the parts of a dashboard. A wall display has no user to click "Try again", and the cause of a failure
// may pass: a right is granted again, a history is configured, or a proxy finds the broker.

const INITIAL_DELAY_MS = 2000;
const MAX_DELAY_MS = 60_000;
const BAD_REQUEST = 400;

/** Timer that calls a function after a failure, with longer delays while the failures continue. */
export class Retrier {
  constructor(retry) {
    Object.assign(this, { retry, timer: null, delayMs: 0, retriedAt: -Infinity });
  }

  /** Schedule a retry, unless one is pending. */
  schedule() {
    if (this.timer !== null) return;
    const hasRecovered = performance.now() - this.retriedAt > 2 * MAX_DELAY_MS;
    this.delayMs = hasRecovered ? INITIAL_DELAY_MS : Math.min(2 * this.delayMs, MAX_DELAY_MS);
    this.timer = setTimeout(
      () => {
        Object.assign(this, { timer: null, retriedAt: performance.now() });
        this.retry();
      },
      this.delayMs * (0.5 + Math.random() / 2),
    );
  }

  /** Schedule a retry whenever the request of a QueryResults or HistoryResults fails, unless it was malformed. */
  observe(results) {
    results.addEventListener("state", () => {
      const { state, errorStatus } = results;
      if (state === "failed" && errorStatus && errorStatus !== BAD_REQUEST) this.schedule();
      else this.cancel();
    });
    return this;
  }

  cancel() {
    clearTimeout(this.timer);
    this.timer = null;
  }
}
