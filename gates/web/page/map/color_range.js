// The range of values over which the colors of a map vary. Outliers lie beyond it, and get the color of its end.

const MIN_VALUES = 8; // among fewer, no value is clearly an outlier
const FENCE_FACTOR = 3; // Tukey's "far out": this many interquartile ranges beyond a quartile
const MAX_OUTLIER_SHARE = 0.05; // on each side

/** Return the [min, max] of some numbers without their outliers. */
export function findUsualRange(numbers) {
  const values = Float64Array.from(numbers).sort();
  let [lowFence, highFence] = findFences(values);
  // If most values are equal, such as 0, all others would be outliers.
  if (lowFence === highFence) [lowFence, highFence] = findFences(Float64Array.from(new Set(values)));
  const maxOutliers = Math.ceil(MAX_OUTLIER_SHARE * values.length);
  const lowCount = Math.min(maxOutliers, values.filter(value => value < lowFence).length);
  const highCount = Math.min(maxOutliers, values.filter(value => value > highFence).length);
  return [values[lowCount], values[values.length - 1 - highCount]];
}

function findFences(sortedValues) {
  if (sortedValues.length < MIN_VALUES) return [-Infinity, Infinity];
  const index = Math.floor(sortedValues.length / 4);
  const [lowQuartile, highQuartile] = [sortedValues[index], sortedValues.at(-1 - index)];
  const margin = FENCE_FACTOR * (highQuartile - lowQuartile);
  return [lowQuartile - margin, highQuartile + margin];
}
