// What markers, shapes and the legend say about places. A marker shows a value, or counts places.

import { ColumnFormat } from "../charts/column_format.js";
import { classifyColumns } from "../charts/columns.js";
import { nameRows } from "../charts/row_names.js";
import { findExtent } from "../charts/values.js";
import { termToNumber } from "../rdf/terms.js";
import { el, pluralize } from "../ui/dom.js";
import { findUsualRange } from "./color_range.js";

const MAX_UNIT_CHOICES = 50;
const MAX_MARKER_CHARACTERS = 6;
const SHORT = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

export const MARKER_CHOICES = [
  ["", "Values"],
  ["dots", "Dots"],
];

/** Names, values and colors of the places of one drawing. */
export class Marks {
  /**
   * Give each place its `value`, its `format` and an exceeded `limit`. Those in the chosen unit also get a `level`.
   *
   * The levels 0 and 1 are the ends of the scale of colors. Only an outlier has a level beyond them.
   */
  constructor(places, variables, rows, options, textOf) {
    const columns = classifyColumns(variables, rows);
    const variable = columns.numbers.includes(options.value) ? options.value : columns.values[0];
    const column = new ColumnFormat(options, variable, columns, rows, textOf);
    Object.assign(this, { variables, column, textOf, columns, variable, hasDots: options.markers === "dots" });
    for (const place of places) {
      place.value = termToNumber(place.row[variable]);
      place.format = column.formatOf(place.row);
      place.limit = place.format.findExceededLimit(place.value);
    }
    // Values in different units cannot share a color scale, so only one unit has colors.
    const placesByUnit = Map.groupBy(
      places.filter(({ value }) => value !== null),
      ({ row }) => column.findScale(row),
    );
    this.units = [...placesByUnit.keys()].filter(Boolean).sort().slice(0, MAX_UNIT_CHOICES);
    this.hasOtherUnits = placesByUnit.size > 1;
    this.coloredPlaces = placesByUnit.get(column.options.unit) ?? placesByUnit.get(this.units[0] ?? "") ?? [];
    this.format = column.decide(this.coloredPlaces[0]?.row ?? {});
    this.exceededLimits = places.map(({ limit }) => limit).filter(Boolean);
    const values = this.coloredPlaces.map(({ value }) => value);
    this.extent = findExtent(values);
    // The scale of colors ends at the limits, because a value beyond its limit has the color of that limit.
    const clamp = (value, [low, high]) => Math.max(low, Math.min(high, value));
    const findScaledValue = ({ value, limit }) => clamp(limit?.value ?? value, this.extent);
    this.fullScale = findExtent(this.coloredPlaces.map(findScaledValue));
    const usualScale = findUsualRange(values).map((end, side) =>
      this.fullScale[side] === this.extent[side] ? clamp(end, this.fullScale) : this.fullScale[side],
    );
    const [min, max] = (this.scale = usualScale[0] < usualScale[1] ? usualScale : this.fullScale);
    for (const place of this.coloredPlaces)
      place.level = max > min ? (findScaledValue(place) / 2 - min / 2) / (max / 2 - min / 2) : 0.5;
  }

  /** Return { name, iri } for each place. */
  name(places) {
    return nameRows(
      places.map(({ row }) => row),
      this.columns,
      this.textOf,
    );
  }

  /** Format a value in few enough characters for a marker. */
  formatShortly(value) {
    const text = this.format.formatNumber(value);
    if (text.length <= MAX_MARKER_CHARACTERS) return text;
    const shortText = SHORT.format(value);
    return shortText.length <= MAX_MARKER_CHARACTERS ? shortText : value.toExponential(0);
  }

  /** Return the one or two lines of a marker's text. The second argument is the result of `summarize`. */
  formatMarker(places, { subject, count, limits }) {
    if (limits.length > 0 && places.length > 1) return [SHORT.format(count), ` of ${SHORT.format(places.length)}`];
    if (!subject) return [`×${SHORT.format(count)}`];
    return [subject.level === undefined ? "" : this.formatShortly(subject.value)];
  }

  /** Describe places in words, for a tooltip and for screen readers. `name` is that of their subject. */
  describe(places, { subject, count, limits }, name) {
    // The description must contain the marker's text, for those who operate the page by voice (WCAG 2.2, 2.5.3).
    const share = limits.length > 0 && `${this.formatMarker(places, { subject, count, limits }).join("")} places`;
    if (!subject)
      return share ? `${share} ${limits.map(describeLimit).join(" or ")}` : pluralize(places.length, "place");
    const others = places.length > 1 && (share || `and ${pluralize(places.length - 1, "more place")}`);
    const quantity = subject.value !== null && subject.format.formatQuantity(subject.value);
    const parts = [name, quantity, ...limits.map(describeLimit), others];
    return parts.filter(Boolean).join(", ") || "1 place";
  }

  /** Render the entries of the legend. */
  renderLegend(explainsCounts) {
    const { format, coloredPlaces, exceededLimits, extent, scale, fullScale } = this;
    const entry = (...children) => el("span", { class: "entry" }, ...children);
    const sample = (classes, text) => el("span", { class: `mark ${classes}` }, text);
    const [hasLowOutliers, hasHighOutliers] = scale.map((end, side) => end !== fullScale[side]);
    const limits = summarizeLimits(coloredPlaces.length ? [...format.limits, ...exceededLimits] : []);
    return [
      coloredPlaces.some(({ limit }) => !limit) &&
        entry(
          el("span", { class: "name" }, this.variable),
          el("span", {}, hasLowOutliers && "≤\u00a0", format.formatNumber(scale[0])),
          el("span", { class: "ramp" }),
          el("span", {}, hasHighOutliers && "≥\u00a0", format.formatQuantity(scale[1])),
        ),
      (hasLowOutliers || hasHighOutliers) &&
        entry(`All values: ${format.formatNumber(extent[0])} to ${format.formatQuantity(extent[1])}`),
      ...limits.map(limit =>
        entry(
          sample(limit.id, limit.sign),
          `${pluralize(exceededLimits.filter(({ id }) => id === limit.id).length, "place")} ${describeLimit(limit)}`,
        ),
      ),
      explainsCounts &&
        !this.hasDots &&
        (coloredPlaces.length
          ? entry(sample("several stacked colored", "×2"), "Group, colored by its mean")
          : entry(sample("several stacked", "×2"), "Group of places")),
    ].filter(Boolean);
  }
}

/** Clamp a level to the range 0 to 1, so that an outlier gets the color at the end of the scale. */
export const clampLevel = level => Math.max(0, Math.min(1, level));

/** Return one limit for each side, the upper first. Places can have their own limits, which are too many to name. */
function summarizeLimits(limits) {
  return [...Map.groupBy(limits, ({ id }) => id).values()]
    .map(([first, ...others]) =>
      others.every(({ amount }) => amount === first.amount) ? first : { ...first, amount: "the limit" },
    )
    .sort((a, b) => b.direction - a.direction);
}

const describeLimit = ({ word, amount }) => `${word.toLowerCase()} ${amount}`;

/**
 * Return { subject, count, limits, level } for places that share a marker or a shape.
 *
 * The mark stands for the `count` places that are beyond a limit, or else for those that have a color, or else for all.
 * If that is one place, it is the `subject`. `level` is the mean of the levels, limited to the range 0 to 1.
 */
export function summarize(places) {
  const coloredPlaces = places.filter(({ level }) => level !== undefined);
  const exceedingPlaces = places.filter(({ limit }) => limit);
  const subjects = [exceedingPlaces, coloredPlaces, places].find(list => list.length > 0);
  const meanLevel = coloredPlaces.reduce((sum, { level }) => sum + level, 0) / coloredPlaces.length;
  return {
    subject: subjects.length === 1 ? subjects[0] : null,
    count: subjects.length,
    limits: summarizeLimits(exceedingPlaces.map(({ limit }) => limit)),
    level: coloredPlaces.length ? clampLevel(meanLevel) : null,
  };
}

/** Give a marker or a shape the color for a result of `summarize`. */
export function paint(element, { limits, level }) {
  for (const side of ["high", "low"]) element.classList.toggle(side, limits[0]?.id === side);
  element.classList.toggle("colored", level !== null && limits.length === 0);
  element.style.setProperty("--level", `${Math.round(100 * level)}%`);
}
