// Numbers, times and names as the page shows them. Numbers have a decimal point, as in SPARQL, and times are local.

export const LOCAL_TIME_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

const WHOLE_OR_ROUNDED = new Intl.NumberFormat("en-US", { maximumFractionDigits: 2 });
const SMALL = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const MAX_TEXT_CHARACTERS = 500;
const MAX_AGE_DAYS = 30;
const pad = number => String(number).padStart(2, "0");

/** Cut off the end of a name or title that is too long to be read. Laying out all of it would freeze the page. */
export const limitText = text =>
  text.length > MAX_TEXT_CHARACTERS ? `${text.slice(0, MAX_TEXT_CHARACTERS - 1).toWellFormed()}…` : text;

/** Compare names for sorting, so that v2 comes before v10. */
export const { compare: compareNames } = new Intl.Collator("en", { numeric: true });

/** Round a number, or the text of a numeric literal, for reading: 4,139 or 21.35 or 0.00421. */
export const formatNumber = number => (Math.abs(number) < 1 ? SMALL : WHOLE_OR_ROUNDED).format(number);

/** Return whether the text that shows a number has other digits than the number's exact text. */
export function isRounded(text, exactText) {
  const readDigits = number => number.replace(/e.*|\D/gi, "").replace(/^0+|(?<!0)0+$/g, "");
  return readDigits(text) !== readDigits(exactText);
}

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

/** Format milliseconds since 1970 as the local time with its offset, for files: 2026-05-01T17:38:23+02:00. */
export function formatIsoTime(timestamp) {
  const minutes = Math.round(-new Date(timestamp).getTimezoneOffset());
  const localTime = new Date(timestamp + 60_000 * minutes).toISOString().replace(/(\.000)?Z$/, "");
  return `${localTime}${minutes < 0 ? "-" : "+"}${pad(Math.floor(Math.abs(minutes) / 60))}:${pad(Math.abs(minutes) % 60)}`;
}

/** Format how long ago a time was: "just now", "12 min ago", "in 3 h", "2 days ago", or after a month its local date. */
export function formatAge(timestamp, now = Date.now()) {
  const minutes = Math.floor(Math.abs(now - timestamp) / 60_000);
  const [hours, days] = [Math.floor(minutes / 60), Math.floor(minutes / 1440)];
  if (minutes === 0) return "just now";
  if (days > MAX_AGE_DAYS) return formatDateTime(timestamp).split(" ")[0];
  const length = days >= 2 ? `${days} days` : hours >= 2 ? `${hours} h` : `${minutes} min`;
  return timestamp < now ? `${length} ago` : `in ${length}`;
}
