// Canvas drawing that uPlot's own lines lack: gaps, steps, a band from minimum to maximum, and shaded periods.

// In CSS pixels.
const LONE_POINT_RADIUS = 1.2;
const MIN_BAR_WIDTH = 2;
const HATCH_SPACING = 10;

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

/** Return { run, endTime } for each run of points with values, where `endTime` is that of the following gap. */
function splitAtGaps(points) {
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
  positions.length < 2 ? 0 : Math.min(...positions.slice(1).map((position, index) => position - positions[index]));

/** Hatch periods, each [start, end], across the plot's height. */
export function shadePeriods(plot, periods, color) {
  const {
    ctx: context,
    bbox: { left, top, width, height },
    scales: { x: axis },
  } = plot;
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
  context.save();
  context.clip(area);
  Object.assign(context, { strokeStyle: color, lineWidth: devicePixelRatio });
  context.stroke(hatching);
  context.restore();
}
