// Colors of series. They are CSS values that follow the theme, and must be resolved before a canvas can use them.

import { el } from "../ui/dom.js";

const PALETTE = [
  "#0f8a63, #4fd1a5",
  "#2468c8, #7cb4ff",
  "#d16a08, #f5b25f",
  "#7c3aed, #c4a7ff",
  "#cf2d6e, #ff8fc0",
  "#6b8e0f, #b5e36b",
  "#0e8fae, #67e0f5",
  "#6b645e, #c9c4bf",
];
const GOLDEN_ANGLE = 137.5; // successive hues are far apart

export function seriesColor(index) {
  const [hue, lightness] = [(index * GOLDEN_ANGLE) % 360, 46 + (index % 3) * 10];
  return `light-dark(${PALETTE[index] ?? `oklch(${lightness}% .15 ${hue}), oklch(${lightness + 16}% .14 ${hue})`})`;
}

export const fadeColor = (color, percent) => `color-mix(in srgb, ${color} ${percent}%, transparent)`;

export function createSwatch(color) {
  const swatch = el("span", { class: "swatch" });
  swatch.style.setProperty("--color", color);
  return swatch;
}

/** Return the color that a CSS value such as "var(--line)" has in the current theme. */
export function resolveColor(value) {
  const probe = document.body.appendChild(el("span", { hidden: true }));
  probe.style.color = value;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}

/** Call `listener` when the user or the system changes the theme. Return a function that removes the listener. */
export function onThemeChange(listener) {
  const systemTheme = matchMedia("(prefers-color-scheme: dark)");
  const observer = new MutationObserver(listener);
  systemTheme.addEventListener("change", listener);
  observer.observe(document.documentElement, { attributeFilter: ["data-theme"] });
  return () => {
    systemTheme.removeEventListener("change", listener);
    observer.disconnect();
  };
}
