// The unit, decimal places and limits with which a value is shown. Only `decideFormat` decides them, for every view.

import { plainValue, rowKey, termToNumber } from "../rdf/terms.js";
import { el } from "../ui/dom.js";
import { formatNumber, isRounded, limitText } from "../ui/format.js";
import { findExtent } from "./values.js";

export const MIXED_QUANTITIES_NOTE = "Different quantities share this axis, and their units may differ.";
const DECIMAL_TEXT = /^\s*[+-]?\d+(\.\d+)?\s*$/;
const RATE_UNIT = /(\/ ?(h|hr|hour)|per hour|^[kMG]?W)$/;
const MAX_QUOTED_CHARACTERS = 30;
const MAX_PROBLEMS = 3;
const USUAL_MAX_DECIMALS = 3;
const MAX_DECIMALS = 20;
const UNROUNDED = new Intl.NumberFormat("en-US", { maximumFractionDigits: MAX_DECIMALS });
// A side has a sign as well as a color, for those who cannot tell the colors apart.
const LIMIT_SIDES = [
  { option: "warnAbove", id: "high", word: "Above", sign: "▲", color: "var(--error)", direction: 1 },
  { option: "warnBelow", id: "low", word: "Below", sign: "▼", color: "var(--variable)", direction: -1 },
];

/** Return whether a column gives each row a limit: ?warnAbove, ?warnBelow, or a further one such as ?warnAbove2. */
export const isLimitVariable = name => /^warn(Above|Below)\d*$/.test(name);

/**
 * Decide the unit and the limits of a value.
 *
 * The unit that the data states wins over the option `unit`. The limits in the data win over the options `warnAbove`
 * and `warnBelow`, which are in the tile's unit, and so do not apply to a value in another. The limits in the data are
 * those of readings, and so apply neither to a count nor to a rate of change.
 *
 * @param options The options of the view.
 * @param statedUnit The unit that the data states for the value, or "". It is null for a count, which has no unit.
 * @param context `rows` are those that describe the value, and may have limits. If the value combines several keys,
 *   `keyColumns` tell their rows apart. `allUnits` are the stated units of all values that the options are for.
 *   `isRate` says that the value is an hourly rate of change.
 */
export function decideFormat(options, statedUnit = "", context = {}) {
  const { keyColumns = [], allUnits = [], isRate = false } = context;
  const isCount = statedUnit === null;
  const unit = isCount ? "" : statedUnit || convertTileUnit(options.unit, isRate);
  const rows = isCount || isRate ? [] : (context.rows ?? []);
  const problems = [];
  const readOptionLimits = side => {
    // A dashboard warns of a limit such as "20 °C", and reads the number at its start.
    const limit = parseFloat(options[side.option]);
    if (!Number.isFinite(limit)) return [];
    const units = [...new Set(allUnits)].filter(Boolean).sort();
    if (options.unit ? unit === options.unit : units.length < 2) return [limit];
    problems.push(
      options.unit
        ? `The tile's limits are in ${limitText(options.unit)}, and do not apply to ${unit ? `values in ${limitText(unit)}` : "a count"}.`
        : `The values are in ${limitText(units.join(" and "))}, so the tile's limits apply only once you set its unit.`,
    );
    return [];
  };
  const rowsOfKeys = rows.length ? [...Map.groupBy(rows, row => rowKey(row, keyColumns)).values()] : [[]];
  const limits = LIMIT_SIDES.flatMap(side => {
    const limitsOfKeys = rowsOfKeys.map(keyRows => readOwnLimits(side, keyRows, problems) ?? readOptionLimits(side));
    const differ = new Set(limitsOfKeys.map(String)).size > 1;
    if (differ) problems.push("The combined values have different limits, so none of those applies.");
    return (differ ? readOptionLimits(side) : limitsOfKeys[0]).map(value => ({ ...side, value }));
  });
  const decimals = /^\d$/.test(options.decimals) ? Number(options.decimals) : null;
  return new ValueFormat(limitText(unit), decimals, limits, problems);
}

/** Return the unit of the hourly change of values in a unit. */
export const toRateUnit = unit => `${unit}/h`.replace(/Wh\/h$/, "W");

/** Return the unit that a tile's option gives a value. For a rate, the option can already be that of the rate. */
export function convertTileUnit(unit, isRate) {
  if (!unit) return "";
  return isRate && !RATE_UNIT.test(unit) ? toRateUnit(unit) : unit;
}

/** Return the note on the limits that some results of `decideFormat` could not use, or "". */
export function describeProblems(formats) {
  const problems = [...new Set(formats.flatMap(format => format.problems))];
  const rest = problems.length > MAX_PROBLEMS ? ["Further limits are not used either."] : [];
  return [...problems.slice(0, MAX_PROBLEMS), ...rest].join(" ");
}

/** Return the limits of one side in some rows, the outermost first, or null. Add to `problems` why any cannot be used. */
function readOwnLimits({ option, direction }, rows, problems) {
  const limits = new Set();
  for (const [name, term] of rows.flatMap(Object.entries)) {
    if (!term || !name.startsWith(option) || !isLimitVariable(name)) continue;
    const text = plainValue(term);
    const limit = termToNumber(term) ?? (DECIMAL_TEXT.test(text) ? Number(text) : null);
    if (limit !== null) limits.add(limit);
    else problems.push(`The limit “${text.slice(0, MAX_QUOTED_CHARACTERS)}” is not a number.`);
  }
  return limits.size ? [...limits].sort((a, b) => direction * (b - a)) : null;
}

/** Return whether a number is beyond a limit. */
export const isBeyond = (number, { value, direction }) => number !== null && direction * (number - value) > 0;

/** Result of `decideFormat`. */
class ValueFormat {
  constructor(unit, decimals, limits, problems) {
    Object.assign(this, { unit, decimals, problems });
    this.limits = limits.map(limit => {
      const amount = this.appendUnit(UNROUNDED.format(limit.value));
      return { ...limit, amount, text: `${limit.word} ${amount}` };
    });
  }

  /**
   * Format a value without its unit. `columnDecimals` applies unless the options fix the decimal places.
   *
   * A value is a number, or the text of a numeric literal, which can have more digits than a number.
   */
  formatNumber(value, columnDecimals = null) {
    const decimals = this.decimals ?? columnDecimals;
    if (decimals === null) return formatNumber(value);
    return new Intl.NumberFormat("en-US", { minimumFractionDigits: decimals, maximumFractionDigits: decimals }).format(
      value,
    );
  }

  /** Format a value with its unit. */
  formatQuantity(value, columnDecimals = null) {
    return this.appendUnit(this.formatNumber(value, columnDecimals));
  }

  /**
   * Render a value with its unit, and with signs if it is beyond a limit or rounded. Its tooltip is the exact value.
   *
   * Decimal places that the options ask for get no sign.
   */
  render(value, { decimals = null, showsUnit = true, className = "" } = {}) {
    const text = this.formatNumber(value, decimals);
    const limit = this.findExceededLimit(Number(value));
    const lacksDigits = this.decimals === null && isRounded(text, String(value));
    return el(
      "span",
      { class: limit ? `${className} beyond-limit ${limit.id}` : className, title: this.appendUnit(String(value)) },
      limit && renderSign("limit-sign", limit.sign, limit.text),
      lacksDigits && renderSign("rounding-sign", "≈", "Rounded"),
      el("span", { class: "value" }, text),
      showsUnit && this.unit && el("span", { class: "unit" }, ` ${this.unit}`),
    );
  }

  appendUnit(text) {
    return this.unit ? `${text} ${this.unit}` : text;
  }

  /** Return the limit that a number is beyond, as { id, text, sign, color, value }, or undefined. */
  findExceededLimit(number) {
    return this.limits.find(limit => isBeyond(number, limit));
  }
}

/** Return the decimal places with which all numbers of a column are shown. */
export function chooseDecimals(numbers) {
  const [, largest] = findExtent(numbers.map(Math.abs));
  if (!(largest > 0)) return 0;
  const [, needed] = findExtent(numbers.map(number => formatNumber(number).split(".")[1]?.length ?? 0));
  return Math.min(needed, MAX_DECIMALS, Math.max(USUAL_MAX_DECIMALS, 2 - Math.floor(Math.log10(largest))));
}

const renderSign = (className, sign, text) =>
  el("span", { class: className, role: "img", "aria-label": text, title: text, "data-sign": sign });
