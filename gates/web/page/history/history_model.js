// Derives a drawing from an excerpt of a history. Nothing here depends on the page.

import { countValues } from "./excerpt.js";
import { findSilenceLimit, findUsualSpacing } from "./recency.js";

const MAX_LEVELS = 8;
const MAX_SPACING_FACTOR = 3; // aggregates that are this many times further apart than usual are not joined
const NEARBY_SPACINGS = 4; // on each side of a pause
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
    // A state usually holds until the next one, however irregular the changes are.
    const canPause = !series.isStepped || history.max_hold_s;
    const pauseTimes = series.isAggregated ? findPauses(points) : canPause ? findSilences(points, history) : [];
    // The broker does not know how long a value held in a period that it lacks.
    const gapTimes = [...missingPeriods.map(([start]) => start), ...pauseTimes];
    // A fixed period can reach into the future, of which the last value says nothing.
    if (series.isStepped && period[1] > Date.now()) gapTimes.push(Math.max(Date.now(), points.at(-1)?.[0] ?? 0));
    return { ...series, points: [...points, ...gapTimes.map(time => [time, null])] };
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

/** Return a time within each long pause. Aggregates do not say whether the value was removed before a pause. */
export function findPauses(points) {
  const spacings = points.slice(1).map(([time], index) => time - points[index][0]);
  const usualSpacing = findUsualSpacing(points.map(([time]) => time));
  return spacings.flatMap((spacing, index) =>
    spacing > MAX_SPACING_FACTOR * usualSpacing ? [points[index][0] + spacing / 2] : [],
  );
}

/** Return each time at which a key fell silent. Only nearby readings count, because a key can change its rate. */
function findSilences(points, history) {
  const spacings = points.map(([time], index) => (points[index + 1]?.[0] ?? Date.now()) - time);
  return spacings.flatMap((spacing, index) => {
    const nearbySpacings = [
      ...spacings.slice(Math.max(0, index - NEARBY_SPACINGS), index),
      ...spacings.slice(index + 1, Math.min(index + 1 + NEARBY_SPACINGS, spacings.length - 1)),
    ];
    const limitMs = findSilenceLimit(history, Math.max(0, ...nearbySpacings) || spacing);
    return spacing > limitMs ? [points[index][0] + limitMs] : [];
  });
}

function sortLevels(texts) {
  const lowTexts = LOW_LEVELS.flatMap(level => texts.filter(text => text.toLowerCase() === level));
  return [...new Set([...lowTexts, ...texts.toSorted()])];
}
