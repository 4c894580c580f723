// Rate limiting of rendering work.

const HIDDEN_TAB_INTERVAL_MS = 500; // a hidden tab gets no animation frames

/** Queue whose items are processed together, once per animation frame. */
export class FrameBatcher {
  /** @param processItems Called with all items that were pushed since its last call. */
  constructor(processItems) {
    this.processItems = processItems;
    this.items = [];
    this.cancelFlush = null;
    document.addEventListener("visibilitychange", () => this.rescheduleFlush());
  }

  push(item) {
    this.items.push(item);
    this.cancelFlush ??= this.scheduleFlush();
  }

  /** Schedule a flush, and return a function that cancels it. */
  scheduleFlush() {
    if (document.hidden) {
      const timer = setTimeout(() => this.flush(), HIDDEN_TAB_INTERVAL_MS);
      return () => clearTimeout(timer);
    }
    const frame = requestAnimationFrame(() => this.flush());
    return () => cancelAnimationFrame(frame);
  }

  rescheduleFlush() {
    if (this.cancelFlush === null) return;
    this.cancelFlush();
    this.cancelFlush = this.scheduleFlush();
  }

  flush() {
    const { items } = this;
    this.items = [];
    this.cancelFlush = null;
    this.processItems(items);
  }

  clear() {
    this.cancelFlush?.();
    this.cancelFlush = null;
    this.items = [];
  }
}

/**
 * Wrap `action` so that it runs at most every `intervalMs`, and always once after the last call.
 *
 * A slow action gets a longer interval, so that it takes at most about a tenth of the time.
 */
export function throttle(action, intervalMs) {
  let timer = null;
  let nextRunAt = 0;
  return () => {
    timer ??= setTimeout(() => {
      timer = null;
      const startedAt = performance.now();
      action();
      nextRunAt = performance.now() + Math.max(intervalMs, 10 * (performance.now() - startedAt));
    }, Math.max(0, nextRunAt - performance.now()));
  };
}
