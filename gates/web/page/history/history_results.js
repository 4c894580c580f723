// The live model of a history's chart. It has the states of a QueryResults, so that a tile can show either.
//
// It polls for new points, except in a hidden tab. The cursor makes up for any pause or lost connection. If the broker
// no longer knows the cursor, as after a restart, the excerpt is loaded again. The old one is shown until then.

import { ConnectionError } from "../api/connection_error.js";
import { session } from "../api/session.js";
import { Poller } from "../ui/poller.js";
import { Excerpt } from "./excerpt.js";
import { MAX_LISTED_KEYS } from "./key_selection.js";
import { measureRange, parsePeriod } from "./time_ranges.js";

const POLL_INTERVAL_MS = 1500;
const MIN_PIXELS = 100;
const MAX_RESIZE_FACTOR = 1.3; // after a greater change of its width, a chart needs other intervals
const MARGIN = 0.05; // the share of a period that is also loaded beside it, so that lines reach the edges
const MAX_CLOCK_SKEW_MS = 300_000; // a point that is this far ahead of the browser's clock still counts as present
const GONE = 410;
const TOO_LARGE = 413; // as after a long pause, for intervals that were chosen for a short history
const MIN_POLL_PAUSE_MS = 400; // after a failure
const MAX_POLL_PAUSE_MS = 6000;
const GATEWAY_TIMEOUT = 504;

/**
 * Model of some keys of a history in a time range. It dispatches these events:
 *
 * - "points": `excerpt` or `timeRange` has changed.
 * - "state": `state`, `problem` or `isSilent` has changed.
 */
export class HistoryResults extends EventTarget {
  /**
   * @param selection { name, keys, range }, as in a dashboard's tile.
   * @param excerptClass Excerpt, or Aggregation, which has the same methods to load and update.
   */
  constructor(selection, excerptClass = Excerpt) {
    super();
    this.excerptClass = excerptClass;
    this.modelVersion = 0;
    this.selection = selection;
    this.zoomRange = null;
    this.pixels = 0; // nothing is loaded until the chart's width is known
    this.excerpt = null;
    this.timeRange = null; // the [start, end] of the time axis without zoom, or null for an empty history
    this.isLive = false;
    this.isSilent = false; // whether the range reaches the present, and no key has a recent reading
    this.needsLoad = true;
    this.error = "";
    this.errorStatus = null; // the HTTP status of `error`
    this.warning = "";
    this.failures = 0;
    this.poller = new Poller(signal => this.refresh(signal), POLL_INTERVAL_MS);
    this.stopOnLogout = () => this.stop();
  }

  get problem() {
    return this.error || this.warning;
  }

  /** Whether the range is a fixed period that has ended. */
  get isPast() {
    return parsePeriod(this.selection.range)?.[1] < Date.now();
  }

  /** The [start, end] that the user has chosen. */
  get period() {
    const isUnlimited = !this.timeRange || measureRange(this.selection.range) === Infinity;
    return this.zoomRange ?? (isUnlimited ? [-Infinity, Infinity] : this.timeRange);
  }

  /** One of "running", "live", "interrupted", "stopped" and "failed". */
  get state() {
    if (!this.isLive) return this.error ? "failed" : "stopped";
    if (this.warning) return "interrupted";
    return this.needsLoad ? "running" : "live";
  }

  /** Load the points, and keep them up to date. */
  start() {
    Object.assign(this, { isLive: true, needsLoad: true, error: "", retryAt: 0 });
    session.addEventListener("logout", this.stopOnLogout);
    if (this.pixels) this.poller.start();
    this.emit("state");
  }

  /** Stop updating, and keep the points. */
  stop() {
    session.removeEventListener("logout", this.stopOnLogout);
    this.poller.stop();
    Object.assign(this, { isLive: false, warning: "" });
    this.emit("state");
  }

  /** Change some members of the selection, and end the zoom. */
  select(changes) {
    this.selection = { ...this.selection, ...changes };
    this.zoomRange = null;
    this.start();
  }

  /** Load everything again at the next poll, because the results of the query that groups the keys have changed. */
  noteModelChange() {
    this.modelVersion += 1;
  }

  /** Load a [start, end] within the time range in more detail, or with null the whole range again. */
  zoomTo(zoomRange) {
    this.zoomRange = zoomRange;
    this.start();
  }

  /** Return the excerpt, or if that has only the first keys, load another with all, unless that is too large. */
  loadAllKeys() {
    if (!this.excerpt.hasMoreKeys) return this.excerpt;
    const selection = { ...this.selection, maxKeys: MAX_LISTED_KEYS };
    const loading = this.excerptClass.load(selection, { ...this.planPeriod(), pixels: this.pixels });
    return loading.catch(error => (error.status === TOO_LARGE ? this.excerpt : Promise.reject(error)));
  }

  /** Set the width of the chart. */
  setWidth(width) {
    const pixels = Math.max(MIN_PIXELS, Math.round(width));
    if (Math.max(pixels, this.pixels) <= MAX_RESIZE_FACTOR * Math.min(pixels, this.pixels)) return;
    this.pixels = pixels;
    if (this.isLive) this.start();
  }

  async refresh(signal) {
    if (performance.now() < this.retryAt) return;
    const { state: previousState, isSilent: wasSilent } = this;
    try {
      const hasChanged = await this.fetchPoints(signal);
      Object.assign(this, { warning: "", failures: 0 });
      this.isSilent = !this.isPast && this.excerpt.silence.silentSince !== null;
      if (this.moveTimeRange(hasChanged)) this.emit("points");
    } catch (error) {
      if (signal.aborted) return;
      this.handleFailure(error);
    }
    if (this.state !== previousState || this.isSilent !== wasSilent) this.emit("state");
  }

  /** Update the excerpt, or replace it if that is necessary. Return whether anything has changed. */
  async fetchPoints(signal) {
    const now = Date.now(); // earlier than `excerptPlannedAt` if the clock was set back
    const { modelVersion } = this;
    const isCurrent = !this.needsLoad && modelVersion === this.excerptModelVersion;
    if (isCurrent && now >= this.excerptPlannedAt && now < this.excerptExpiresAt) {
      try {
        const hasChanged = await this.excerpt.update(signal);
        signal.throwIfAborted();
        if (!this.excerpt.isOutgrown) return hasChanged;
      } catch (error) {
        if (![GONE, TOO_LARGE].includes(error.status)) throw error;
      }
    }
    const { expiresAt = Infinity, ...period } = this.planPeriod();
    const excerpt = await this.excerptClass.load(this.selection, { ...period, pixels: this.pixels }, signal);
    signal.throwIfAborted();
    Object.assign(this, { excerpt, excerptPlannedAt: now, excerptExpiresAt: expiresAt, needsLoad: false });
    this.excerptModelVersion = modelVersion;
    return true;
  }

  /** Return the period for `Excerpt.load`. That of a range until now reaches into the future, until `expiresAt`. */
  planPeriod() {
    if (this.zoomRange) {
      const [start, end] = this.zoomRange;
      const spanMs = end - start;
      return { bounds: [start - MARGIN * spanMs, end + MARGIN * spanMs], spanMs };
    }
    const spanMs = measureRange(this.selection.range);
    const fixedPeriod = parsePeriod(this.selection.range);
    if (fixedPeriod || spanMs === Infinity) return { bounds: fixedPeriod ?? [-Infinity, Infinity], spanMs };
    const now = Date.now();
    const expiresAt = now + spanMs / 2;
    return { bounds: [now - (1 + MARGIN) * spanMs, expiresAt + MAX_CLOCK_SKEW_MS], spanMs, expiresAt };
  }

  /** Move the time axis if the points have changed, or the present has moved by a pixel. Return whether either has. */
  moveTimeRange(hasNewPoints) {
    if (this.zoomRange) return hasNewPoints;
    const now = Date.now();
    const { history, spanMs } = this.excerpt;
    const [start, end] = this.timeRange ?? [-Infinity, Infinity];
    if (!hasNewPoints && now - this.movedAt < (end - start) / this.pixels) return false;
    this.movedAt = now;
    const extent = this.excerpt.findTimeExtent();
    const fixedPeriod = parsePeriod(this.selection.range);
    if (fixedPeriod) {
      this.timeRange = fixedPeriod;
    } else if (spanMs === Infinity) {
      // Without a time column, the last value holds until now.
      this.timeRange = extent && [extent[0], history.time ? extent[1] : Math.max(now, extent[1])];
    } else {
      const present = Math.max(now, Math.min(extent?.[1] ?? now, now + Math.min(MAX_CLOCK_SKEW_MS, spanMs)));
      this.timeRange = [now - spanMs, present];
    }
    return true;
  }

  handleFailure(error) {
    const { status, message } = error;
    // A first load that has taken too long would do so again.
    const isBusy = status === 429 || (status >= 500 && !(status === GATEWAY_TIMEOUT && this.needsLoad));
    if (isBusy || error instanceof ConnectionError) {
      this.warning = isBusy
        ? `The broker is busy (${message}). Retrying…`
        : "The connection to the broker is lost. Retrying…";
      this.retryAt = performance.now() + Math.min(MIN_POLL_PAUSE_MS * 2 ** this.failures, MAX_POLL_PAUSE_MS);
      this.failures += 1;
    } else {
      if (!status) reportError(error); // the browser's console shows where the page has failed
      Object.assign(this, {
        error: status ? message : `The page cannot show this history: ${message}`,
        errorStatus: status,
      });
      this.stop();
    }
  }

  emit(type) {
    this.dispatchEvent(new Event(type));
  }
}
