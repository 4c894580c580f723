// Scales and tick marks for numeric axes, and formatting of numbers.

/** Return a function that maps a range of values linearly to a range of pixels. */
export function linearScale([from, to], [startPixel, endPixel]) {
  const span = to - from || 1;
  return value => startPixel + ((value - from) / span) * (endPixel - startPixel);
}

/** Return a round step that divides `span` into about `targetCount` parts. */
function roundStep(span, targetCount) {
  const minStep = (span || 1) / targetCount;
  const magnitude = 10 ** Math.floor(Math.log10(minStep));
  return [1, 2, 5, 10].map(factor => factor * magnitude).find(step => step >= minStep);
}

/** Widen a range so that it starts and ends at round numbers. */
export function roundRange([from, to], targetCount = 5) {
  const step = roundStep(to - from, targetCount);
  if (from === to) return [from - 1, to + 1];
  return [Math.floor(from / step) * step, Math.ceil(to / step) * step].map(end => Number(end.toPrecision(12)));
}

/** Return about `targetCount` round numbers in a range. */
export function numberTicks(from, to, targetCount = 5) {
  const step = roundStep(to - from || Math.abs(to), targetCount);
  const ticks = [];
  for (let multiple = Math.ceil(from / step); multiple * step <= to + step / 1e6; multiple += 1) {
    ticks.push(Number((multiple * step).toPrecision(12)));
  }
  return ticks;
}

export const formatCompact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 4 }).format;

/** Format a number of bytes with an SI prefix. */
export function formatBytes(value) {
  const power = Math.max(0, Math.min(4, Math.floor(Math.log10(Math.abs(value) || 1) / 3)));
  return `${Number((value / 1000 ** power).toPrecision(3))} ${["B", "kB", "MB", "GB", "TB"][power]}`;
}
