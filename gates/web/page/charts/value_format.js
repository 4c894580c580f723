// The unit, decimal places and limits with which a view shows the numbers of one column.

import { termToNumber } from "../rdf/terms.js";
import { el } from "../ui/dom.js";
import { formatNumber, limitText } from "../ui/format.js";
import { findExtent } from "./values.js";

export const MIXED_QUANTITIES_NOTE = "Different quantities share this axis, and their units may differ.";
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

/** Format of numbers, from the options `unit`, `decimals`, `warnAbove` and `warnBelow` of a view. */
export class ValueFormat {
  /**
   * @param dataUnit The unit that the data states, which the option overrides.
   * @param rows Those that describe one series. Their limits take the place of the option for the same side.
   */
  constructor(options = {}, dataUnit = "", rows = []) {
    Object.assign(this, { options, dataUnit });
    this.unit = limitText(options.unit || dataUnit);
    this.decimals = /^\d$/.test(options.decimals) ? Number(options.decimals) : null;
    this.limits = LIMIT_SIDES.flatMap(side => readLimits(side, options, rows).map(value => ({ ...side, value })))
      .filter(({ value }) => Number.isFinite(value))
      .map(limit => ({ ...limit, amount: this.appendUnit(UNROUNDED.format(limit.value)) }))
      .map(limit => ({ ...limit, text: `${limit.word} ${limit.amount}` }));
  }

  /** Return the format for the series that some rows describe. */
  withLimitsOf(rows) {
    const hasLimits = rows.some(row => Object.keys(row).some(isLimitVariable));
    return hasLimits ? new ValueFormat(this.options, this.dataUnit, rows) : this;
  }

  /** Format a number without its unit. `columnDecimals` applies unless the options fix the decimal places. */
  formatNumber(number, columnDecimals = null) {
    const decimals = this.decimals ?? columnDecimals;
    if (decimals === null) return formatNumber(number);
    return number.toLocaleString("en-US", { minimumFractionDigits: decimals, maximumFractionDigits: decimals });
  }

  appendUnit(text) {
    return this.unit ? `${text} ${this.unit}` : text;
  }

  /** Return the limit that a number is beyond, as { id, text, sign, color, value }, or undefined. */
  findExceededLimit(number) {
    return this.limits.find(({ value, direction }) => number !== null && direction * (number - value) > 0);
  }
}

/** Return the limits of one side, the outermost first. */
function readLimits({ option, direction }, options, rows) {
  const isOfSide = name => isLimitVariable(name) && name.startsWith(option);
  const terms = rows.flatMap(row => Object.keys(row).flatMap(name => (isOfSide(name) ? [row[name]] : [])));
  const values = new Set(terms.map(termToNumber).filter(Number.isFinite));
  // A dashboard warns of a limit such as "20 °C", and reads the number at its start.
  return values.size ? [...values].sort((a, b) => direction * (b - a)) : [parseFloat(options[option])];
}

/** Return the decimal places with which all numbers of a column are shown. */
export function chooseDecimals(numbers) {
  const [, largest] = findExtent(numbers.map(Math.abs));
  if (!(largest > 0)) return 0;
  const [, needed] = findExtent(numbers.map(number => formatNumber(number).split(".")[1]?.length ?? 0));
  return Math.min(needed, MAX_DECIMALS, Math.max(USUAL_MAX_DECIMALS, 2 - Math.floor(Math.log10(largest))));
}

/** Render the sign that marks a number beyond a limit. */
export const renderLimitSign = ({ sign, text }) =>
  el("span", { class: "limit-sign", role: "img", "aria-label": text, title: text, "data-sign": sign });
