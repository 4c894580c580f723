// Rate limiting of rendering work.

const MAX_DELAY_MS = 500; // a hidden tab gets no animation frames

/** Queue whose items are processed together, once per animation frame. */
export class FrameBatcher {
  /** @param processItems Called with all items that were pushed since its last call. */
  constructor(processItems) {
    this.processItems = processItems;
    this.items = [];
    this.cancelFlush = null;
  }

  push(item) {
    this.items.push(item);
    this.cancelFlush ??= this.scheduleFlush();
  }

  /** Schedule a flush, and return a function that cancels it. */
  scheduleFlush() {
    const frame = requestAnimationFrame(() => this.flush());
    const timer = setTimeout(() => this.flush(), MAX_DELAY_MS);
    return () => {
      cancelAnimationFrame(frame);
      clearTimeout(timer);
    };
  }

  flush() {
    const { items } = this;
    this.clear();
    if (items.length) this.processItems(items);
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
    if (timer !== null) return;
    timer = setTimeout(
      () => {
        timer = null;
        const startedAt = performance.now();
        action();
        nextRunAt = performance.now() + Math.max(intervalMs, 10 * (performance.now() - startedAt));
      },
      Math.max(0, nextRunAt - performance.now()),
    );
  };
}
