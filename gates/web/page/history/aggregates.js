// The aggregates and combinations that a tile can choose for a history.

/** The title of each aggregate that the broker computes. */
export const AGGREGATES = new Map([
  ["weighted_mean", "Time-weighted mean"],
  ["mean", "Mean of the points"],
  ["min", "Minimum"],
  ["max", "Maximum"],
  ["sum", "Sum"],
  ["increase", "Increase"],
  ["difference", "Difference"],
  ["rate", "Hourly rate of change"],
  ["resets", "Number of resets"],
  ["ignored", "Number of ignored readings"],
  ["count", "Number of points"],
  ["first", "First value"],
  ["last", "Last value"],
]);

/** The title of each way in which the broker combines the series of a group. */
export const COMBINATIONS = new Map([
  ["sum", "Sum"],
  ["mean", "Mean"],
  ["min", "Minimum"],
  ["max", "Maximum"],
]);

/** The value of a tile's `every` that makes the whole time range one interval. */
export const WHOLE_RANGE = "range";
/** The aggregates for which a reading counts until the next one. */
export const HELD_AGGREGATES = ["weighted_mean", "last"];
/** The aggregates that depend on whether a meter restarts. */
export const JUDGED_AGGREGATES = ["increase", "resets", "ignored"];
/** The aggregates that compare a meter's successive readings. */
export const METER_AGGREGATES = ["difference", "rate", ...JUDGED_AGGREGATES];
/** The aggregates that count points, and so do not have the unit of the values. */
export const COUNTING_AGGREGATES = ["count", "resets", "ignored"];
/** The aggregates that grow with the length of their interval. */
export const ADDITIVE_AGGREGATES = ["sum", "count", "difference", ...JUDGED_AGGREGATES];

/** Return the combination that usually suits an aggregate. */
export function suggestCombination(aggregate) {
  if (ADDITIVE_AGGREGATES.includes(aggregate)) return "sum";
  return COMBINATIONS.has(aggregate) ? aggregate : "mean";
}

/** Return whether a tile on a history draws aggregates of its own choice, and not the points with their ranges. */
export const isAggregating = ({ history: { aggregate, every, combine, closed }, view, options }) =>
  Boolean(aggregate || every || combine || closed === "end") || view === "number" || options.type === "bar";
