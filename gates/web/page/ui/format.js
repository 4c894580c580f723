// Numbers, times and names as the page shows them. Numbers have a decimal point, as in SPARQL, and times are local.

const WHOLE_OR_ROUNDED = new Intl.NumberFormat("en-US", { maximumFractionDigits: 2 });
const SMALL = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const MAX_TEXT_CHARACTERS = 500;
const pad = number => String(number).padStart(2, "0");

/** Cut off the end of a name or title that is too long to be read. Laying out all of it would freeze the page. */
export const limitText = text =>
  text.length > MAX_TEXT_CHARACTERS ? `${text.slice(0, MAX_TEXT_CHARACTERS - 1).toWellFormed()}…` : text;

/** Round a number for reading: 4,139 or 21.35 or 0.00421. */
export const formatNumber = number => (Math.abs(number) < 1 ? SMALL : WHOLE_OR_ROUNDED).format(number);

/** Format milliseconds since 1970 as the local time of day: 17:38:23. */
export function formatTime(timestamp) {
  const date = new Date(timestamp);
  return `${pad(date.getHours())}:${pad(date.getMinutes())}:${pad(date.getSeconds())}`;
}

/** Format milliseconds since 1970 as the local date and time: 2026-05-01 17:38:23. */
export function formatDateTime(timestamp) {
  const date = new Date(timestamp);
  return `${date.getFullYear()}-${pad(date.getMonth() + 1)}-${pad(date.getDate())} ${formatTime(timestamp)}`;
}
