// Canvas drawing that uPlot's own lines lack: gaps, steps, bars, ranges, partial values, shaded periods and limits.

import { LABEL_FONT, measureText } from "./text.js";
import { findExtent } from "./values.js";

const EXCESS_OPACITY = 0.35;
const EXCESS_PIXELS = 8;
const LIMIT_LABEL_PIXELS = 13;
const LIMIT_LABEL_GAP = 12;
const MAX_LIMIT_LABEL_LINES = 3;
const LIMIT_AREA_OPACITY = 0.07;
const PARTIAL_BAR_OPACITY = 0.3;
// In CSS pixels.
const RING_RADIUS = 3;
const LONE_POINT_RADIUS = 1.2;
const MIN_BAR_WIDTH = 2;
const HATCH_SPACING = 10;
const BAR_GROUP_SHARE = 0.8; // of an interval's width

/**
 * Build uPlot's { stroke, fill } for points in the format of `TimeChart.show`.
 *
 * With `isStepped`, a value holds until the next point, and the last value to the end of the axis.
 */
export function buildPaths(plot, points, isStepped) {
  const { left, width } = plot.bbox;
  const toX = time => plot.valToPos(time, "x", true);
  const toY = value => plot.valToPos(value, "y", true);
  // A step can start long before the axis, and a canvas misdraws huge coordinates.
  const toStepX = time => Math.max(left - 4, Math.min(left + width + 4, toX(time)));
  const [stroke, fill] = [new Path2D(), new Path2D()];
  for (const { run, endTime } of splitAtGaps(points)) {
    if (isStepped) {
      const corners = run.flatMap(([time, value], index) =>
        [time, run[index + 1]?.[0] ?? endTime].map(cornerTime => [toStepX(cornerTime), toY(value)]),
      );
      addLine(stroke, corners);
    } else {
      addLine(
        stroke,
        run.map(([time, value]) => [toX(time), toY(value)]),
      );
    }
    // Each range is a bar of some width, so that the spike of a single reading stays visible.
    const barWidth = Math.max(MIN_BAR_WIDTH * devicePixelRatio, findMinSpacing(run.map(([time]) => toX(time))));
    for (const [time, , min, max] of run) {
      if (min < max) fill.rect(toX(time) - barWidth / 2, toY(max), barWidth, toY(min) - toY(max));
    }
  }
  return { stroke, fill };
}

/**
 * Build uPlot's { fill } for the bars of one of several series, which stand side by side in each interval.
 *
 * @param findInterval Returns the [start, end] of the interval for the time of a point.
 */
export function buildBars(plot, points, findInterval, seriesIndex, seriesCount) {
  const fill = new Path2D();
  const zeroY = plot.valToPos(0, "y", true);
  for (const [time, value] of points) {
    const [left, right] = findInterval(time).map(edge => plot.valToPos(edge, "x", true));
    const width = ((right - left) * BAR_GROUP_SHARE) / seriesCount;
    const x = (left + right) / 2 + (seriesIndex - seriesCount / 2) * width;
    const height = zeroY - plot.valToPos(value, "y", true);
    // A bar of zero stays visible, unlike an interval without a value.
    fill.rect(x, zeroY, Math.max(1, width), Math.abs(height) < devicePixelRatio ? -devicePixelRatio : -height);
  }
  return { stroke: null, fill };
}

/** Draw a result of `buildBars` as pale bars with an outline, for intervals that are incomplete. */
export function drawPartialBars(plot, { fill }, color) {
  drawClipped(plot, 0, context => {
    Object.assign(context, { strokeStyle: color, fillStyle: color, lineWidth: devicePixelRatio });
    context.stroke(fill);
    context.globalAlpha = PARTIAL_BAR_OPACITY;
    context.fill(fill);
  });
}

/** Draw each run of points as a dotted line that ends in a ring, for intervals that are incomplete. */
export function drawPartialLine(plot, points, color, backgroundColor) {
  const radius = RING_RADIUS * devicePixelRatio;
  const rings = new Path2D();
  for (const { run } of splitAtGaps(points)) {
    const [time, value] = run.at(-1);
    const [x, y] = [plot.valToPos(time, "x", true), plot.valToPos(value, "y", true)];
    rings.moveTo(x + radius, y);
    rings.arc(x, y, radius, 0, 2 * Math.PI);
  }
  drawClipped(plot, 2 * radius, context => {
    Object.assign(context, { strokeStyle: color, fillStyle: backgroundColor, lineWidth: 1.5 * devicePixelRatio });
    context.setLineDash([2 * devicePixelRatio, 3 * devicePixelRatio]);
    context.stroke(buildPaths(plot, points, false).stroke);
    context.setLineDash([]);
    context.fill(rings);
    context.stroke(rings);
  });
}

/** Call `draw` with the context of a plot, clipped to the area of the data and a margin around it. */
export function drawClipped({ ctx: context, bbox: { left, top, width, height } }, margin, draw) {
  const area = new Path2D();
  area.rect(left - margin, top - margin, width + 2 * margin, height + 2 * margin);
  context.save();
  context.clip(area);
  draw(context);
  context.restore();
}

/** Return { run, endTime } for each run of points with values, where `endTime` is that of the following gap. */
export function splitAtGaps(points) {
  const runs = [{ run: [], endTime: Infinity }];
  for (const point of points) {
    if (point[1] === null) {
      runs.at(-1).endTime = point[0];
      runs.push({ run: [], endTime: Infinity });
    } else {
      runs.at(-1).run.push(point);
    }
  }
  return runs.filter(({ run }) => run.length > 0);
}

/** Add a line through positions. If it would be too short to see, add a dot as well. */
function addLine(path, positions) {
  const [x, y] = positions[0];
  const radius = LONE_POINT_RADIUS * devicePixelRatio;
  if (positions.at(-1)[0] - x < radius) {
    path.moveTo(x + radius, y);
    path.arc(x, y, radius, 0, 2 * Math.PI);
  }
  path.moveTo(x, y);
  for (const position of positions) path.lineTo(...position);
}

const findMinSpacing = positions =>
  positions.length < 2 ? 0 : findExtent(positions.slice(1).map((position, index) => position - positions[index]))[0];

/** Hatch periods, each [start, end], across the plot's height. */
export function shadePeriods(plot, periods, color) {
  const { left, top, width, height } = plot.bbox;
  const axis = plot.scales.x;
  const area = new Path2D();
  for (const period of periods.filter(([start, end]) => start < axis.max && end > axis.min)) {
    const [start, end] = period.map(time => plot.valToPos(Math.max(axis.min, Math.min(axis.max, time)), "x", true));
    area.rect(start, top, Math.max(devicePixelRatio, end - start), height);
  }
  const hatching = new Path2D();
  for (let x = left - height; x < left + width; x += HATCH_SPACING * devicePixelRatio) {
    hatching.moveTo(x, top + height);
    hatching.lineTo(x + height, top);
  }
  drawClipped(plot, 0, context => {
    context.clip(area);
    Object.assign(context, { strokeStyle: color, lineWidth: devicePixelRatio });
    context.stroke(hatching);
  });
}

/** Return the area of a plot that is beyond a limit. */
function buildAreaBeyond(plot, { value, direction }) {
  const { left, top, width, height } = plot.bbox;
  const y = Math.max(top, Math.min(top + height, plot.valToPos(value, "y", true)));
  const area = new Path2D();
  area.rect(left, direction > 0 ? top : y, width, direction > 0 ? y - top : top + height - y);
  return area;
}

/** Draw each limit of a ValueFormat as a dashed line, and tint the area beyond it. */
export function drawLimits(plot, limits) {
  for (const limit of limits) {
    drawClipped(plot, 0, context => {
      Object.assign(context, { fillStyle: limit.color, strokeStyle: limit.color, lineWidth: devicePixelRatio });
      context.setLineDash([4 * devicePixelRatio, 4 * devicePixelRatio]);
      context.stroke(new Path2D(`M${plot.bbox.left} ${plot.valToPos(limit.value, "y", true)}h${plot.bbox.width}`));
      context.globalAlpha = LIMIT_AREA_OPACITY;
      if (!limit.owners) context.fill(buildAreaBeyond(plot, limit));
    });
  }
}

/** Arrange the labels of limits in lines of a width. Return their `height`, and the `positions` of those that fit. */
export function layOutLimitLabels(limits, width) {
  const positions = [];
  let [x, line] = [0, 0];
  for (const { sign, text } of limits) {
    const labelWidth = measureText(`${sign} ${text}`);
    if (x > 0 && x + labelWidth + LIMIT_LABEL_GAP > width) [x, line] = [0, line + 1];
    if (line === MAX_LIMIT_LABEL_LINES) break;
    positions.push([x + LIMIT_LABEL_GAP / 2, (line + 1) * LIMIT_LABEL_PIXELS]);
    x += labelWidth + LIMIT_LABEL_GAP;
  }
  return { positions, height: positions.at(-1)?.[1] ?? 0 };
}

/** Draw the labels of limits above the plot, at the `positions` from `layOutLimitLabels`. */
export function drawLimitLabels({ ctx: context }, limits, positions) {
  context.save();
  context.scale(devicePixelRatio, devicePixelRatio);
  Object.assign(context, { font: LABEL_FONT, textAlign: "left", textBaseline: "alphabetic" });
  for (const [index, position] of positions.entries()) {
    const { sign, text, color } = limits[index];
    context.fillStyle = color;
    context.fillText(`${sign} ${text}`, ...position);
  }
  context.restore();
}

/** Highlight the part of a series' path that is beyond a limit. Bars are filled, and a line gets a halo. */
export function drawExcess(plot, path, limit, color, isFilled) {
  drawClipped(plot, devicePixelRatio, context => {
    context.clip(buildAreaBeyond(plot, limit));
    Object.assign(context, { fillStyle: color, strokeStyle: color, lineCap: "round", lineJoin: "round" });
    if (isFilled) return void context.fill(path);
    Object.assign(context, { globalAlpha: EXCESS_OPACITY, lineWidth: EXCESS_PIXELS * devicePixelRatio });
    context.stroke(path);
  });
}
