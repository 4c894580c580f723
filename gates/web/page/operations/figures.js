// Formatting of measurements and states. A value that is unknown (null) is shown as a dash.

import { el } from "../ui/dom.js";
import { formatDateTime, formatNumber, formatTime } from "../ui/format.js";

const orDash = format => value => (value === null ? "–" : format(value));
const round = (value, digits) => Number(value.toPrecision(digits));

export const formatCount = orDash(formatNumber);
export const formatRate = orDash(rate => `${formatNumber(rate < 10 ? round(rate, 2) : Math.round(rate))}/s`);
export const formatSeconds = orDash(seconds =>
  seconds >= 1 ? `${round(seconds, 3)} s` : `${round(seconds * 1000, 3)} ms`,
);

/** Format a number of bytes with an SI prefix. */
export const formatBytes = orDash(bytes => {
  const power = Math.max(0, Math.min(4, Math.floor(Math.log10(round(bytes, 3) || 1) / 3)));
  return `${round(bytes / 1000 ** power, 3)} ${["B", "kB", "MB", "GB", "TB"][power]}`;
});

/** Format a long duration in its largest whole unit, as in "3 h". */
export function formatUptime(seconds) {
  const [unitSeconds, unit] = [
    [86_400, "d"],
    [3600, "h"],
    [60, "min"],
  ].find(([size]) => seconds >= size) ?? [1, "s"];
  return `${Math.floor(seconds / unitSeconds)} ${unit}`;
}

/** Render milliseconds since 1970, or an ISO 8601 string, as a local time. The date is omitted if it is today. */
export function renderTime(time) {
  const date = new Date(time);
  if (Number.isNaN(date.getTime())) return String(time ?? "–");
  const isToday = date.toDateString() === new Date().toDateString();
  return el("time", { title: date.toISOString() }, isToday ? formatTime(date) : formatDateTime(date));
}

/** Create a badge. `style` is "success", "warning", "error" or empty. */
export const badge = (text, style = "") => el("span", { class: `badge ${style}` }, text);

/** Render a message of the broker, which puts commands between backticks. */
export const renderMessage = text =>
  el("span", {}, ...text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? el("code", {}, part) : part)));
