// A small line without axes, which shows how a number has developed.

import { svg } from "../ui/dom.js";
import { splitAtGaps } from "./paths.js";
import { findExtent } from "./values.js";

const SIZE = 100; // of the square in which the line is drawn, and which is stretched to fill the element
const ROUNDING_ERROR = 1e-9; // relative; equal values that were computed differently must not look like a trend

/**
 * Render points, each [milliseconds, value] in rising time, or return null if they have no value.
 *
 * @param timeRange The [start, end] that the width stands for.
 * @param format The ValueFormat for the line's description.
 */
export function renderTrendLine(points, timeRange, format) {
  const runs = splitAtGaps(points).map(({ run }) => run);
  if (runs.length === 0) return null;
  const [start, end] = timeRange;
  const values = runs.flat().map(([, value]) => value);
  const [min, max] = findExtent(values);
  const toX = time => ((SIZE * Math.max(0, time - start)) / (end - start || 1)).toFixed(2);
  const isVarying = max - min > ROUNDING_ERROR * Math.abs(max);
  const toY = value => (isVarying ? (SIZE * (max - value)) / (max - min) : SIZE / 2).toFixed(2);
  const trace = run => run.map(([time, value]) => `L${toX(time)} ${toY(value)}`).join("");
  const line = runs.map(run => `M${toX(run[0][0])} ${toY(run[0][1])}${trace(run)}`);
  const area = runs.map(run => `M${toX(run[0][0])} ${SIZE}${trace(run)}V${SIZE}Z`);
  const [first, last, lowest, highest] = [values[0], values.at(-1), min, max].map(value =>
    format.formatQuantity(value),
  );
  const label = `Trend from ${first} to ${last}, between ${lowest} and ${highest}`;
  return svg(
    "svg",
    { class: "trend-line", viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: "none", role: "img" },
    svg("title", {}, label),
    svg("path", { class: "area", d: area.join("") }),
    svg("path", { class: "line", d: line.join("") }),
  );
}
