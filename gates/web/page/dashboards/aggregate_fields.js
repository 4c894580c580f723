// The fields of the tile dialog that choose how a tile aggregates and draws a history.

import { AGGREGATES, COMBINATIONS, JUDGED_AGGREGATES, WHOLE_RANGE } from "../history/aggregates.js";
import { CALENDAR_INTERVALS } from "../history/calendar_intervals.js";
import { dropdown, field } from "../ui/controls.js";

const AUTOMATIC = ["", "Automatic"];
const DRAWINGS = [
  ["line", "Lines"],
  ["bar", "Bars"],
  ["number", "Number with trend"],
];
const METERS = [
  ["", "As in the history"],
  ["true", "Restarts from zero"],
  ["false", "Lifetime total"],
];
const CLOSED_ENDS = [
  ["", "The interval it starts"],
  ["end", "The interval it ends"],
];

/** Fields for a tile's view, and for the members of its history that choose the aggregate. */
export class AggregateFields {
  /** @param onCombine Called when the user chooses a way to combine the keys. */
  constructor({ history = {}, view, options }, onCombine) {
    const intervals = CALENDAR_INTERVALS.map(({ duration, name }) => [duration, `Per ${name}`]);
    this.drawing = dropdown(DRAWINGS, view === "number" ? view : options.type);
    this.aggregate = dropdown([AUTOMATIC, ...AGGREGATES], history.aggregate);
    this.every = dropdown([AUTOMATIC, [WHOLE_RANGE, "Whole range"], ...intervals], history.every);
    this.drawing.addEventListener("change", () => this.suggestInterval());
    this.every.addEventListener("change", () => {
      if (this.every.value === WHOLE_RANGE && this.drawing.value === "line") this.drawing.value = "bar";
    });
    if (!history.name) this.suggestInterval();
    const change = () => this.combine.value && onCombine();
    this.combine = dropdown([["", "Keep separate"], ...COMBINATIONS], history.combine, { on: { change } });
    this.drawingField = field("Draw as", this.drawing);
    this.restarts = dropdown(METERS, history.restarts?.toString());
    this.meterField = field("Meter", this.restarts);
    this.closed = dropdown(CLOSED_ENDS, history.closed === "end" ? "end" : "");
    this.closedField = field("A point counts for", this.closed);
    this.aggregate.addEventListener("change", () => this.showOptionalFields());
    this.showOptionalFields();
    this.fields = [
      field("Aggregate", this.aggregate),
      field("Interval", this.every),
      field("Combine keys", this.combine),
      this.meterField,
      this.closedField,
    ];
  }

  showOptionalFields() {
    this.closedField.hidden = this.aggregate.value !== "sum" && !this.closed.value;
    this.meterField.hidden = !JUDGED_AGGREGATES.includes(this.aggregate.value);
  }

  /** Give a new number the whole range, and a new chart automatic intervals, unless the user has chosen a length. */
  suggestInterval() {
    if (["", WHOLE_RANGE].includes(this.every.value))
      this.every.value = this.drawing.value === "number" ? WHOLE_RANGE : "";
  }

  /** Return the `history`, `view` and `options` of a tile, with only the members that these fields set. */
  read() {
    const [aggregate, every, combine] = [this.aggregate, this.every, this.combine].map(({ value }) => value || null);
    const restarts = this.meterField.hidden || !this.restarts.value ? null : this.restarts.value === "true";
    return {
      history: { aggregate, every, combine, restarts, closed: this.closed.value || null },
      view: this.drawing.value === "number" ? "number" : "chart",
      options: this.drawing.value === "bar" ? { type: "bar" } : {},
    };
  }
}
