// The dialog that chooses a fixed period as a dashboard's time range.

import { DAY_MS, formatPeriod, measureRange, parsePeriod } from "../history/time_ranges.js";
import { field } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { button, el, toolRow } from "../ui/dom.js";
import { LOCAL_TIME_ZONE, formatDateTime } from "../ui/format.js";

const MAX_INPUT_TIME = "9999-12-30T00:00";
// Each has a title, and a function from today's year, month and day to the first day and the day after the last.
const PRESETS = [
  ["Today", (year, month, day) => [new Date(year, month, day), new Date(year, month, day + 1)]],
  ["Yesterday", (year, month, day) => [new Date(year, month, day - 1), new Date(year, month, day)]],
  ["Last month", (year, month) => [new Date(year, month - 1), new Date(year, month)]],
];

/** Let the user choose a period, beginning with the times of `range`. Call `onChoose` with the new range. */
export function choosePeriod(range, onChoose) {
  const inputs = [0, 1].map(() => el("input", { type: "datetime-local", max: MAX_INPUT_TIME, required: true }));
  const showTimes = times => {
    inputs.forEach((input, index) => {
      input.value = formatDateTime(times[index]).slice(0, -":00".length);
    });
  };
  const now = new Date();
  const spanMs = measureRange(range);
  showTimes(parsePeriod(range) ?? [now - (Number.isFinite(spanMs) ? spanMs : DAY_MS), now]);
  const presetButtons = PRESETS.map(([title, findTimes]) =>
    button(title, () => showTimes(findTimes(now.getFullYear(), now.getMonth(), now.getDate()))),
  );
  return confirmDialog({
    title: "Fixed period",
    action: "Apply",
    content: [
      toolRow(...presetButtons),
      el("div", { class: "field-row period-fields" }, field("From", inputs[0]), field("To", inputs[1])),
      el("p", { class: "muted" }, `The times are in your time zone, ${LOCAL_TIME_ZONE}.`),
    ],
    onSubmit: () => {
      const [start, end] = inputs.map(({ value }) => Date.parse(value));
      if (!(start < end)) throw new Error("The period must end after it starts.");
      onChoose(formatPeriod([start, end]));
    },
  });
}
