// A parser for the Prometheus text format (version 0.0.4), and calculations on its samples.

const SAMPLE_LINE = /^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)/;
const LABEL_PAIR = /(\w+)="((?:[^"\\]|\\.)*)"/g;

/** Parse the response of /metrics into [{ name, labels, value }]. */
export function parseSamples(text) {
  const samples = [];
  for (const line of text.split("\n")) {
    const match = line.startsWith("#") ? null : SAMPLE_LINE.exec(line);
    if (match === null) continue;
    const labels = Object.fromEntries([...(match[2] ?? "").matchAll(LABEL_PAIR)].map(pair => [pair[1], pair[2]]));
    samples.push({ name: match[1], labels, value: parseValue(match[3]) });
  }
  return samples;
}

/** Sum the samples of a metric that have the given labels. Return null if there are none. */
export function sumSamples(samples, name, labels = {}) {
  const requiredLabels = Object.entries(labels);
  const values = samples
    .filter(sample => sample.name === name && requiredLabels.every(([key, value]) => sample.labels[key] === value))
    .map(sample => sample.value);
  return values.length ? values.reduce((sum, value) => sum + value, 0) : null;
}

/** Return a histogram's non-cumulative buckets as [[upper bound, count], ...], minus the counts in `earlierSamples`. */
export function histogramBuckets(samples, name, earlierSamples = []) {
  const totals = sumByBound(samples, name);
  const earlierTotals = sumByBound(earlierSamples, name);
  let previousCumulative = 0;
  return [...totals]
    .sort((a, b) => a[0] - b[0])
    .map(([bound, total]) => {
      const cumulative = total - (earlierTotals.get(bound) ?? 0);
      const count = cumulative - previousCumulative;
      previousCumulative = cumulative;
      return [bound, Math.max(0, count)];
    });
}

function sumByBound(samples, name) {
  const sums = new Map();
  for (const sample of samples) {
    if (sample.name !== `${name}_bucket`) continue;
    const bound = parseValue(sample.labels.le);
    sums.set(bound, (sums.get(bound) ?? 0) + sample.value);
  }
  return sums;
}

/** Estimate a quantile by linear interpolation, like Prometheus' histogram_quantile. Return null without observations. */
export function quantile(buckets, fraction) {
  const rank = fraction * buckets.reduce((sum, [, count]) => sum + count, 0);
  let [cumulative, lowerBound] = [0, 0];
  for (const [bound, count] of buckets) {
    if (count > 0 && cumulative + count >= rank) {
      return bound === Infinity ? lowerBound : lowerBound + (bound - lowerBound) * ((rank - cumulative) / count);
    }
    cumulative += count;
    lowerBound = bound;
  }
  return null;
}

const parseValue = text => ({ "+Inf": Infinity, "-Inf": -Infinity })[text] ?? Number(text);
