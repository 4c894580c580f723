// Periodic refreshing of a view.

/** Timer that calls an async function repeatedly. It skips the repetitions while the browser tab is hidden. */
export class Poller {
  /** @param refresh Gets an AbortSignal, which is aborted if polling was stopped or restarted during the call. */
  constructor(refresh, intervalMs) {
    this.refresh = refresh;
    this.intervalMs = intervalMs;
  }

  /** Refresh now, and again one interval after each refresh has finished. */
  async start() {
    this.stop();
    this.abortController = new AbortController();
    const { signal } = this.abortController;
    for (let isFirst = true; !signal.aborted; isFirst = false) {
      if (isFirst || !document.hidden) await this.refresh(signal);
      await new Promise(resolve => setTimeout(resolve, this.intervalMs));
    }
  }

  /** Refresh without waiting for the interval, unless polling is stopped. */
  refreshNow() {
    if (this.abortController?.signal.aborted === false) this.start();
  }

  stop() {
    this.abortController?.abort();
  }
}
