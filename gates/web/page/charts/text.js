// Measurement of the labels in drawings.

export const LABEL_FONT = "12px Inter, system-ui, sans-serif"; // as in charts.css

const context = Object.assign(document.createElement("canvas").getContext("2d"), { font: LABEL_FONT });

/** Return the width of a label in pixels. */
export const measureText = text => context.measureText(text).width;

/** Shorten a text in the middle, because similar names often differ only at the end. */
export function shortenText(text, maxLength) {
  return text.length <= maxLength ? text : `${text.slice(0, maxLength - 9)}…${text.slice(-8)}`;
}
