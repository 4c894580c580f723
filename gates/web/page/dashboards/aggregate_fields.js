// The fields of the tile dialog that choose how a tile aggregates and draws a history.

import { AGGREGATES, CALENDAR_INTERVALS, COMBINATIONS } from "../history/aggregates.js";
import { dropdown, field } from "../ui/controls.js";

const AUTOMATIC = ["", "Automatic"];
const DRAWINGS = [
  ["line", "Lines"],
  ["bar", "Bars"],
  ["number", "Number with trend"],
];

/** Fields for a tile's view, and for the members `aggregate`, `every` and `combine` of its history. */
export class AggregateFields {
  /** @param onCombine Called when the user chooses a way to combine the keys. */
  constructor({ history = {}, view, options }, onCombine) {
    const intervals = CALENDAR_INTERVALS.map(({ duration, name }) => [duration, `Per ${name}`]);
    this.drawing = dropdown(DRAWINGS, view === "number" ? view : options.type);
    this.aggregate = dropdown([AUTOMATIC, ...AGGREGATES], history.aggregate);
    this.every = dropdown([AUTOMATIC, ...intervals], history.every);
    const change = () => this.combine.value && onCombine();
    this.combine = dropdown([["", "Keep separate"], ...COMBINATIONS], history.combine, { on: { change } });
    this.drawingField = field("Draw as", this.drawing);
    this.fields = [
      field("Aggregate", this.aggregate),
      field("Interval", this.every),
      field("Combine keys", this.combine),
    ];
  }

  /** Return the `history`, `view` and `options` of a tile, with only the members that these fields set. */
  read() {
    const [aggregate, every, combine] = [this.aggregate, this.every, this.combine].map(({ value }) => value || null);
    return {
      history: { aggregate, every, combine },
      view: this.drawing.value === "number" ? "number" : "chart",
      options: this.drawing.value === "bar" ? { type: "bar" } : {},
    };
  }
}
