// Rendering of time series as SVG, with times in UTC.
// The SVG is drawn at its displayed width and not scaled, so that its text stays readable on a phone.

import { svg } from "../ui/dom.js";
import { formatCompact, linearScale, numberTicks, roundRange } from "./scale.js";
import { timeTicks } from "./time_ticks.js";

const MARGIN = { left: 56, right: 12, top: 12, bottom: 28 };
const HALF_LABEL_WIDTH = 36; // of the longest time label
const MAX_MARKED_POINTS = 60; // a longer series is drawn without a circle for each point
const MAX_EXACT_POINTS = 2000; // a longer series is downsampled

/**
 * Draw series, given as [name, points sorted by time, CSS class], within `timeRange`.
 *
 * @returns The SVG `element`, and `timeAtX(x)`, which converts a horizontal pixel position to a timestamp.
 */
export function drawChart(series, { label, width, height, timeRange, startAtZero = false, isScatter = false }) {
  const [from, to] = timeRange;
  const indexRanges = series.map(([, points]) => findIndexRange(points, timeRange));
  const pointCount = indexRanges.reduce((sum, [start, end]) => sum + end - start, 0);
  const extremes = series.flatMap(([, points], index) => valueRange(points, 1, ...indexRanges[index]));
  const dataRange = valueRange(extremes.map(value => [0, value]), 1);
  const axisRange = roundRange(startAtZero ? [0, Math.max(1, dataRange[1])] : dataRange);
  const padding = from === to ? 1 : 0; // centers a single point
  const xScale = linearScale([from - padding, to + padding], [MARGIN.left, width - MARGIN.right]);
  const yScale = linearScale(axisRange, [height - MARGIN.bottom, MARGIN.top]);
  const plotWidth = width - MARGIN.left - MARGIN.right;
  // Clip slightly outside the plot area, so that circles on its edge are complete.
  const [clipLeft, clipWidth] = [MARGIN.left - 4, plotWidth + 8];
  const plot = svg("svg", { x: clipLeft, width: clipWidth, y: 0, height, viewBox: `${clipLeft} 0 ${clipWidth} ${height}` },
    ...series.map((line, index) => drawSeries(line, indexRanges[index], xScale, yScale, isScatter)));
  const element = svg("svg", {
    class: "chart", viewBox: `0 0 ${width} ${height}`, width, height, role: "img",
    "aria-label": `${label}: ${describeChart(series, pointCount, timeRange, dataRange)}`,
  }, ...drawAxes(timeRange, axisRange, xScale, yScale, width, height), plot);
  return { element, timeAtX: x => from + ((x - MARGIN.left) / plotWidth) * (to - from) };
}

/** Return [min, max] of one coordinate of a slice of points. An empty slice gives [], and no points at all give [0, 0]. */
export function valueRange(points, coordinate, start = 0, end = points.length) {
  let [min, max] = [Infinity, -Infinity];
  for (let index = start; index < end; index += 1) {
    const value = points[index][coordinate];
    if (value < min) min = value;
    if (value > max) max = value;
  }
  return min <= max ? [min, max] : points.length ? [] : [0, 0];
}

/** Return the start index and the exclusive end index of the sorted points within a time range. */
function findIndexRange(points, [from, to]) {
  const bisect = isBefore => {
    let [low, high] = [0, points.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (isBefore(points[middle][0])) low = middle + 1;
      else high = middle;
    }
    return low;
  };
  return [bisect(time => time < from), bisect(time => time <= to)];
}

/** Keep the first, lowest, highest and last point of each pixel column, which draws the same line as all points. */
function downsample(points, xScale) {
  if (points.length <= MAX_EXACT_POINTS) return points;
  const samples = [];
  let column, first, lowest, highest, last;
  const flushColumn = () => samples.push(
    ...new Set([first, ...(lowest[0] <= highest[0] ? [lowest, highest] : [highest, lowest]), last]));
  for (const point of points) {
    const pointColumn = Math.floor(xScale(point[0]));
    if (pointColumn !== column) {
      if (first) flushColumn();
      column = pointColumn;
      first = lowest = highest = point;
    }
    if (point[1] < lowest[1]) lowest = point;
    if (point[1] > highest[1]) highest = point;
    last = point;
  }
  if (first) flushColumn();
  return samples;
}

function drawAxes(timeRange, axisRange, xScale, yScale, width, height) {
  const gridLines = numberTicks(...axisRange).map(value => svg("g", {},
    svg("line", { class: "rule", x1: MARGIN.left, x2: width - MARGIN.right, y1: yScale(value), y2: yScale(value) }),
    svg("text", { x: MARGIN.left - 6, y: yScale(value) + 4, "text-anchor": "end" }, formatCompact(value))));
  const axisY = height - MARGIN.bottom;
  const timeLabels = timeTicks(...timeRange, Math.max(2, Math.min(6, Math.floor(width / 120)))).flatMap(([time, text]) => [
    svg("line", { class: "rule", x1: xScale(time), x2: xScale(time), y1: axisY, y2: axisY + 4 }),
    svg("text", { x: Math.min(xScale(time), width - HALF_LABEL_WIDTH), y: height - 8, "text-anchor": "middle" }, text),
  ]);
  return [...gridLines, ...timeLabels, svg("text", { x: 0, y: height - 8 }, "UTC")];
}

function drawSeries([name, points, cssClass], [start, end], xScale, yScale, isScatter) {
  const hasMarkers = points.length <= MAX_MARKED_POINTS;
  const pathData = downsample(points.slice(Math.max(0, start - 1), end + 1), xScale).map(([time, value], index) => (
    `${index && !isScatter ? "L" : "M"}${xScale(time).toFixed(1)} ${yScale(value).toFixed(1)}${isScatter ? "h0" : ""}`)).join("");
  const markers = hasMarkers ? points.map(([time, value, label]) => svg("circle", { cx: xScale(time), cy: yScale(value), r: 3 },
    svg("title", {}, [name, label, value, new Date(time).toISOString()].filter(part => part !== "").join(" ")))) : [];
  const path = !(hasMarkers && isScatter) && svg("path", { d: pathData, class: isScatter ? "dots" : null });
  return svg("g", { class: `series ${cssClass}` }, path, ...markers);
}

/** Summarize the chart for screen readers. */
function describeChart(series, pointCount, timeRange, [min, max]) {
  const [from, to] = timeRange.map(time => new Date(time).toISOString().slice(0, 19));
  return `${series.length} series, ${pointCount} points from ${from} to ${to}, `
    + `values from ${formatCompact(min)} to ${formatCompact(max)}`;
}
