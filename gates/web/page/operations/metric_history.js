// The recent scrapes of /metrics, and the rates and quantiles that follow from them.

import { histogramBuckets, parseSamples, quantile, sumSamples } from "./prometheus.js";

const WINDOW_MS = 180_000;
const UPTIME_METRIC = "triplewire_uptime_seconds";

/** The broker's metrics over the last three minutes. Its methods return null for a value that is unknown. */
export class MetricHistory {
  constructor() {
    this.scrapes = []; // { time, samples }
  }

  /** Add a response of /metrics. A restart of the broker resets its counters, and therefore the history. */
  add(text, time) {
    const samples = parseSamples(text);
    const windowMs = Math.min(WINDOW_MS, sumSamples(samples, UPTIME_METRIC) * 1000);
    this.scrapes = [
      ...this.scrapes.filter(scrape => scrape.time >= time - windowMs && scrape.time < time),
      { time, samples },
    ];
  }

  get latestSamples() {
    return this.scrapes.at(-1).samples;
  }

  value(metric, labels = {}) {
    return sumSamples(this.latestSamples, metric, labels);
  }

  /** Return a counter's increase per second between the last two scrapes. */
  rate(metric) {
    return this.scrapes.length > 1 ? rateBetween(metric, ...this.scrapes.slice(-2)) : null;
  }

  /** Return a histogram's quantile over the whole history. */
  quantile(metric, fraction) {
    return quantile(histogramBuckets(this.latestSamples, metric, this.scrapes[0].samples), fraction);
  }

  /** Return a counter's rate in each interval, as [[time, rate], ...]. */
  ratePoints(metric) {
    return this.mapIntervals((earlier, later) => rateBetween(metric, earlier, later));
  }

  /** Return a histogram's quantile in each interval that has observations, as [[time, quantile], ...]. */
  quantilePoints(metric, fraction) {
    return this.mapIntervals((earlier, later) =>
      quantile(histogramBuckets(later.samples, metric, earlier.samples), fraction),
    );
  }

  mapIntervals(compute) {
    return this.scrapes
      .slice(1)
      .map((later, index) => [later.time, compute(this.scrapes[index], later)])
      .filter(([, value]) => value !== null);
  }
}

function rateBetween(metric, earlier, later) {
  const [earlierCount, laterCount] = [sumSamples(earlier.samples, metric), sumSamples(later.samples, metric)];
  if (earlierCount === null || laterCount === null) return null;
  return Math.max(0, laterCount - earlierCount) / ((later.time - earlier.time) / 1000);
}
