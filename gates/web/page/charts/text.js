// Measurement and shortening of the labels in drawings.

import { el } from "../ui/dom.js";
import { limitText } from "../ui/format.js";

export const LABEL_FONT = "12px Inter, system-ui, sans-serif"; // as in charts.css

const MAX_UNCUT_CHARACTERS = 16;
const KEPT_END_CHARACTERS = 7;
const context = Object.assign(document.createElement("canvas").getContext("2d"), { font: LABEL_FONT });

/** Return the width of a label in pixels. */
export const measureText = text => context.measureText(text).width;

/** Shorten a text in the middle, because similar names often differ only at the end. */
export function shortenText(text, maxLength) {
  return text.length <= maxLength ? text : `${text.slice(0, maxLength - 9)}…${text.slice(-8)}`;
}

/** Give an element a text that is cut in the middle if the element is too narrow for it. Return the element. */
export function setCuttableText(element, wholeText) {
  const text = limitText(wholeText);
  if (element.textContent === text) return element;
  const characters = [...text];
  const isLong = characters.length > MAX_UNCUT_CHARACTERS;
  const parts = [characters.slice(0, -KEPT_END_CHARACTERS), characters.slice(-KEPT_END_CHARACTERS)];
  element.classList.toggle("cuttable", isLong);
  // A screen reader would pause between the parts. Only elements with a role can have a label.
  if (element.matches("a, h3")) element.ariaLabel = isLong ? text : null;
  element.replaceChildren(...(isLong ? parts.map(part => el("span", {}, part.join(""))) : [text]));
  return element;
}
