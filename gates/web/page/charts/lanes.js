// The lanes of a time chart. Each series of states, such as those of one window, is a band in the colors of its states.

import { fadeColor } from "./colors.js";
import { drawClipped } from "./paths.js";
import { shortenText } from "./text.js";

const RESTING_STATE = /^(false|off|idle|closed|ok|normal)$/i;
const RESTING_COLORS = [fadeColor("var(--edge)", 45), "var(--edge)"];
const BAND_SHARE = 0.7; // of a lane's height
const MAX_BAND_PIXELS = 36;
const LABEL_PIXELS = 13;
const TIME_AXIS_PIXELS = 44; // with the padding above the lanes
const PIXELS_PER_NAME_CHARACTER = 20; // of the chart's width, so that the names take about a third of it at most
const MIN_NAME_CHARACTERS = 14;

/** Return the legend's entry for each level. States in which nothing happens are gray, so that the others stand out. */
export function listStates(levels) {
  const restingNames = levels.filter(name => RESTING_STATE.test(name));
  return levels.map((name, level) => {
    const color = RESTING_COLORS[restingNames.indexOf(name)];
    return { id: `${color} ${name}`, name, level, color }; // an entry of the legend keeps the color that it began with
  });
}

/** Return the options of a y axis that names the series that `getLanes()` returns, as many as there is room for. */
export function createLaneAxis(getLanes) {
  const splits = plot => {
    const step = Math.ceil((LABEL_PIXELS * getLanes().length) / Math.max(1, plot.height - TIME_AXIS_PIXELS));
    return [...getLanes().keys()].filter(index => index % step === 0);
  };
  const values = (plot, indexes) => {
    const maxLength = Math.max(MIN_NAME_CHARACTERS, Math.floor(plot.width / PIXELS_PER_NAME_CHARACTER));
    return indexes.map(index => shortenText(getLanes()[index].name.replace(/\s+/g, " "), maxLength));
  };
  return { splits, values, grid: { show: false } };
}

/** Return the points at which a series takes another state, or has a gap. */
const listChanges = points => points.filter(([, level], index) => level !== points[index - 1]?.[1]);

/** Return the point with which the state at a time began, or null if the series has no state then. */
export function findState(pointsAndGaps, time) {
  const point = listChanges(pointsAndGaps).findLast(([start]) => start <= time);
  return point && point[1] !== null ? point : null;
}

/** Draw the band of each series, with the periods of some results of `listStates`, whose colors must be resolved. */
export function drawLanes(plot, lanes, states) {
  const { min, max } = plot.scales.x;
  const toX = time => plot.valToPos(Math.max(min, Math.min(max, time)), "x", true);
  const height = Math.min((BAND_SHARE * plot.bbox.height) / lanes.length, MAX_BAND_PIXELS * devicePixelRatio);
  const pathsByLevel = new Map(states.map(({ level }) => [level, new Path2D()]));
  for (const [laneIndex, { pointsAndGaps }] of lanes.entries()) {
    const top = plot.valToPos(laneIndex, "y", true) - height / 2;
    const changes = listChanges(pointsAndGaps);
    for (const [index, [start, level]] of changes.entries()) {
      const end = changes[index + 1]?.[0] ?? Infinity;
      if (start > max || end <= min) continue;
      // A brief state, such as a door that opens for a moment, stays visible.
      pathsByLevel.get(level)?.rect(toX(start), top, Math.max(devicePixelRatio, toX(end) - toX(start)), height);
    }
  }
  drawClipped(plot, devicePixelRatio, context => {
    for (const { level, color } of states) {
      context.fillStyle = color;
      context.fill(pathsByLevel.get(level));
    }
  });
}
