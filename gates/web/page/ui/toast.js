// Short messages at the bottom of the window.

import { button } from "./dom.js";

const MIN_VISIBLE_MS = 4000;
const READING_MS_PER_CHARACTER = 60;
const VISIBLE_WITH_ACTION_MS = 12_000;
let hideTimer = null;

export const hideToast = () => document.getElementById("toast").replaceChildren();

/** Show a message for a few seconds. `action` is an optional [text, function], such as Undo. */
export function showToast(text, action = null) {
  const toast = document.getElementById("toast");
  toast.replaceChildren(text);
  if (action) {
    toast.append(
      button(action[0], () => {
        hideToast();
        action[1]();
      }),
    );
  }
  clearTimeout(hideTimer);
  hideTimer = setTimeout(
    hideToast,
    action ? VISIBLE_WITH_ACTION_MS : Math.max(MIN_VISIBLE_MS, text.length * READING_MS_PER_CHARACTER),
  );
}
