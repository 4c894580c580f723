// Derives a drawing from an excerpt of a history. Nothing here depends on the page.

import { findLineGaps } from "../charts/line_gaps.js";
import { countValues } from "./excerpt.js";

const MAX_LEVELS = 8;
const BOOLEAN_LEVELS = ["false", "true"];
const LOW_LEVELS = ["off", "idle", "closed", "ok", "normal", "low", "medium"]; // from the bottom; others follow alphabetically

/**
 * Plan the drawing of the part of an excerpt that is in a period, [start, end].
 *
 * Numbers give lines. A few other values, such as the states of a door, each get a level on the value axis. Any more
 * are listed in a table.
 *
 * @param textOf Returns the text for a term.
 * @returns `isTable`; `series`, each with its `id` and `row`, and with `points` as a TimeChart takes them, or for a
 *   table as the excerpt has them; the texts of the `levels`, if any; the `valueCount` in the period; and the
 *   `omittedCount` of values that a chart of numbers cannot show.
 */
export function planHistory(excerpt, period, textOf) {
  const { interval, history, missingPeriods } = excerpt;
  const allSeries = excerpt.listSeries().map(series => {
    const isStepped = !series.isAggregated && !history.time;
    const lengthMs = series.isAggregated ? interval.ms : 0;
    const ownPoints = series.points.filter(({ time }) => time + lengthMs >= period[0] && time <= period[1]);
    const points = sliceWithNeighbors(series.points, period);
    const isVisible = ownPoints.length > 0 || points.length > 1 || (isStepped && points[0]?.time < period[0]);
    return { ...series, isStepped, ownPoints, points: isVisible ? points : [] };
  });
  const valueCount = countValues(allSeries.flatMap(({ ownPoints }) => ownPoints));
  const values = allSeries.flatMap(({ points }) => points).filter(({ count }) => count > 0);
  const convertSeries = (series, convertPoint) => {
    const points = series.points.map(convertPoint);
    // The broker does not know how long a value held in a period that it lacks.
    const gapTimes = missingPeriods.map(([start]) => start);
    // A fixed period can reach into the future, of which the last value says nothing.
    if (series.isStepped && period[1] > Date.now()) gapTimes.push(Math.max(Date.now(), points.at(-1)?.[0] ?? 0));
    const gaps = [...findPauses(series, excerpt), ...gapTimes.map(time => [time, null])];
    return { ...series, points: [...points, ...gaps] };
  };

  if (interval || 2 * values.filter(lacksNumber).length <= values.length) {
    return {
      series: allSeries.map(series =>
        convertSeries(series, ({ time, value, min, max }) => (min == null ? [time, value] : [time, value, min, max])),
      ),
      valueCount,
      omittedCount: countValues(allSeries.flatMap(({ ownPoints }) => ownPoints.filter(lacksNumber))),
    };
  }
  const texts = [...new Set(values.map(({ term }) => textOf(term)))];
  if (texts.length > MAX_LEVELS)
    return { isTable: true, series: allSeries.map(series => ({ ...series, points: series.ownPoints })), valueCount };
  const levels = texts.every(text => BOOLEAN_LEVELS.includes(text)) ? BOOLEAN_LEVELS : sortLevels(texts);
  const convertToLevel = ({ time, term }) => [time, term ? levels.indexOf(textOf(term)) : null];
  return {
    levels,
    series: allSeries.map(series => convertSeries({ ...series, isStepped: true }, convertToLevel)),
    valueCount,
  };
}

const lacksNumber = ({ value }) => value === null;

/** Return the points in a period, and the nearest one on each side, to which the line leads. */
function sliceWithNeighbors(points, [start, end]) {
  const firstIndex = points.findLastIndex(({ time }) => time <= start);
  const lastIndex = points.findIndex(({ time }) => time > end);
  return points.slice(Math.max(0, firstIndex), lastIndex < 0 ? points.length : lastIndex + 1);
}

/** Return the gaps of a series where its key was silent or had no value. */
function findPauses({ points, isAggregated, isStepped }, { history, interval }) {
  const intervalMs = isAggregated ? interval.ms : 0;
  // The aggregates of states are filled, so that an interval without one had no value.
  if (!history.time) return isAggregated ? findLineGaps(points, { intervalMs, maxHoldMs: 0 }) : [];
  if (history.max_hold_s) return findLineGaps(points, { intervalMs, maxHoldMs: 1000 * history.max_hold_s });
  // A state usually holds until the next one, however irregular the changes are.
  return isStepped ? [] : findLineGaps(points, { intervalMs });
}

function sortLevels(texts) {
  const lowTexts = LOW_LEVELS.flatMap(level => texts.filter(text => text.toLowerCase() === level));
  return [...new Set([...lowTexts, ...texts.toSorted()])];
}
