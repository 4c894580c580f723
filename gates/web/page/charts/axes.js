// The axes of a time chart, as options for uPlot.

import { resolveColor } from "./colors.js";
import { LABEL_FONT, measureText, shortenText } from "./text.js";

const DAY_MS = 86_400_000;
const MAX_LEVEL_CHARACTERS = 20;
const BAR_LABEL_GAP = 14;
const DATE = "\n{YYYY}-{MM}-{DD}";
// Each row has the smallest tick interval, the usual format, and what is appended when the year, month or day changes.
const TIME_FORMATS = [
  [365 * DAY_MS, "{YYYY}", null, null, null],
  [28 * DAY_MS, "{MMM}", "\n{YYYY}", null, null],
  [DAY_MS, "{MMM} {D}", "\n{YYYY}", null, null],
  [60_000, "{HH}:{mm}", DATE, DATE, DATE],
  [1000, "{HH}:{mm}:{ss}", DATE, DATE, DATE],
  [1, "{HH}:{mm}:{ss}.{fff}", DATE, DATE, DATE],
].map(row => [...row, null, null, null, 1]);
const listSteps = (digits, minExponent) =>
  Array.from({ length: 32 - minExponent }, (_, index) =>
    digits.map(digit => Number(`${digit}e${minExponent + index}`)),
  ).flat();
const WHOLE_STEPS = listSteps([1, 2, 5], 0);
const ALL_STEPS = listSteps([1, 2, 2.5, 5], -32);
const PLAIN_TICKS = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 12 });
const LARGE_TICKS = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 12, notation: "compact" });

export const YEAR_TICKS = { incrs: WHOLE_STEPS, space: 56, size: 24, values: (_, years) => years.map(String) };

/**
 * Return the x axis, which shows local times, and the y axis. `levels` are texts for its values 0, 1, 2...
 *
 * @param timeTicks Other ticks for the x axis: YEAR_TICKS, or a result of `createBarTicks`.
 */
export function createAxes(unit, levels, timeTicks = {}) {
  const style = {
    font: LABEL_FONT,
    labelFont: LABEL_FONT,
    labelSize: 20,
    stroke: resolveColor("var(--muted)"),
    grid: { stroke: resolveColor("var(--line)"), width: 1 },
    ticks: { show: false },
  };
  const measureTicks = (_, texts) => Math.ceil(Math.max(24, ...(texts ?? []).map(measureText))) + 12;
  return [
    {
      ...style,
      space: 84,
      values: TIME_FORMATS,
      size: 34,
      lineGap: 1.2,
      ...timeTicks,
    },
    {
      ...style,
      incrs: chooseSteps,
      values: formatTicks,
      size: measureTicks,
      space: (_plot, _axis, _min, _max, height) => Math.max(18, height / 9),
      ...(unit && { label: unit }),
      ...(levels && {
        splits: () => [...levels.keys()],
        values: () => levels.map(text => shortenText(text.replace(/\s+/g, " "), MAX_LEVEL_CHARACTERS)),
      }),
    },
  ];
}

/**
 * Return the options of an x axis that names intervals below their middles, as many as there is room for.
 *
 * @param getBarAxis Returns the present `barAxis` of `TimeChart.show`.
 */
export function createBarTicks(getBarAxis) {
  let labels = [];
  const splits = (plot, _axis, min, max) => {
    const { intervals, label } = getBarAxis();
    const findMiddle = ([start, end]) => (start + end) / 2;
    const visibleIntervals = intervals.filter(interval => findMiddle(interval) >= min && findMiddle(interval) <= max);
    if (visibleIntervals.length === 0) return [];
    const sampleTexts = visibleIntervals.slice(0, 12).flatMap(([start]) => Object.values(label(start)));
    const labelWidth = Math.max(...sampleTexts.map(measureText)) + BAR_LABEL_GAP;
    const intervalMs = (visibleIntervals.at(-1)[1] - visibleIntervals[0][0]) / visibleIntervals.length;
    const intervalWidth = ((plot.bbox.width / devicePixelRatio) * intervalMs) / (max - min);
    const step = Math.ceil(labelWidth / intervalWidth);
    const namedIntervals = visibleIntervals.filter((_, index) => index % step === 0);
    labels = namedIntervals.map(([start]) => label(start));
    return namedIntervals.map(findMiddle);
  };
  const values = (_, ticks) =>
    labels
      .slice(0, ticks.length)
      .map(({ name, context }, index) => (context === labels[index - 1]?.context ? name : `${name}\n${context}`));
  const ticks = { show: true, size: 3, width: 1, stroke: resolveColor("var(--muted)") };
  return { splits, values, ticks, gap: 2, grid: { show: false } };
}

/** Return the possible distances between the ticks of the y axis. Counts get no ticks such as 14.5. */
function chooseSteps({ data: [, ...series] }) {
  return series.every(values => values.every(value => Number.isInteger(value ?? 0))) ? WHOLE_STEPS : ALL_STEPS;
}

function formatTicks(_, ticks) {
  const format = ticks[1] - ticks[0] >= 100_000 ? LARGE_TICKS : PLAIN_TICKS;
  return ticks.map(tick => format.format(tick));
}
