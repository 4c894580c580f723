// Pauses between the requests of a tile, so that an expensive tile cannot occupy the broker.

const PAUSE_FACTOR = 5;
const MAX_PAUSE_MS = 30_000;

/** Gate that follows each action with a pause in proportion to the action's duration. */
export class Pacer {
  pausedUntil = 0;

  /** Run an async action and return its result, or return null during a pause. */
  async run(action) {
    const startedAt = performance.now();
    if (startedAt < this.pausedUntil) return null;
    const result = await action();
    this.pausedUntil = startedAt + Math.min(PAUSE_FACTOR * (performance.now() - startedAt), MAX_PAUSE_MS);
    return result;
  }
}
