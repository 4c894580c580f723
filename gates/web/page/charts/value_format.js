// The unit, decimal places and limits with which a value is shown. Only `decideFormat` decides them, for every view.

import { plainValue, rowKey, termToNumber } from "../rdf/terms.js";
import { el } from "../ui/dom.js";
import { formatNumber, limitText } from "../ui/format.js";
import { findExtent } from "./values.js";

export const MIXED_QUANTITIES_NOTE = "Different quantities share this axis, and their units may differ.";
const DECIMAL_TEXT = /^\s*[+-]?\d+(\.\d+)?\s*$/;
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
 * and `warnBelow`, which are in the tile's unit, and so do not apply to a value in another.
 *
 * @param options The options of the view.
 * @param statedUnit The unit that the data states for the value, or "".
 * @param context `rows` are those that describe the value, and may have limits. If the value combines several keys,
 *   `keyColumns` tell their rows apart. `allUnits` are the stated units of all values that the options are for.
 */
export function decideFormat(options, statedUnit = "", { rows = [], keyColumns = [], allUnits = [] } = {}) {
  const unit = statedUnit || options.unit || "";
  const problems = [];
  const readOptionLimits = side => {
    // A dashboard warns of a limit such as "20 °C", and reads the number at its start.
    const limit = parseFloat(options[side.option]);
    if (!Number.isFinite(limit)) return [];
    const units = [...new Set(allUnits)].filter(Boolean).sort();
    if (options.unit ? unit === options.unit : units.length < 2) return [limit];
    problems.push(
      options.unit
        ? `The tile's limits are in ${limitText(options.unit)}, and do not apply to values in ${limitText(unit)}.`
        : `The values are in ${limitText(units.join(" and "))}, so the tile's limits apply only once you set its unit.`,
    );
    return [];
  };
  const limits = LIMIT_SIDES.flatMap(side => {
    const ownLimits = readOwnLimits(side, rows, keyColumns, problems);
    return (ownLimits.length ? ownLimits : readOptionLimits(side)).map(value => ({ ...side, value }));
  });
  const decimals = /^\d$/.test(options.decimals) ? Number(options.decimals) : null;
  return new ValueFormat(limitText(unit), decimals, limits, problems);
}

/** Return the note on the limits that some results of `decideFormat` could not use, or "". */
export function describeProblems(formats) {
  const problems = [...new Set(formats.flatMap(format => format.problems))];
  const rest = problems.length > MAX_PROBLEMS ? ["Further limits are not used either."] : [];
  return [...problems.slice(0, MAX_PROBLEMS), ...rest].join(" ");
}

/** Return the limits of one side in some rows, the outermost first. Add to `problems` why any cannot be used. */
function readOwnLimits({ option, direction }, rows, keyColumns, problems) {
  const limitsOfKeys = [...Map.groupBy(rows, row => rowKey(row, keyColumns)).values()].map(keyRows => {
    const limits = new Set();
    for (const [name, term] of keyRows.flatMap(Object.entries)) {
      if (!term || !name.startsWith(option) || !isLimitVariable(name)) continue;
      const text = plainValue(term);
      const limit = termToNumber(term) ?? (DECIMAL_TEXT.test(text) ? Number(text) : null);
      if (limit !== null) limits.add(limit);
      else problems.push(`The limit “${text.slice(0, MAX_QUOTED_CHARACTERS)}” is not a number.`);
    }
    return [...limits].sort((a, b) => direction * (b - a));
  });
  if (new Set(limitsOfKeys.map(String)).size <= 1) return limitsOfKeys[0] ?? [];
  problems.push("The keys of a group have different limits, so none of those applies.");
  return [];
}

/** Result of `decideFormat`. */
class ValueFormat {
  constructor(unit, decimals, limits, problems) {
    Object.assign(this, { unit, decimals, problems });
    this.limits = limits.map(limit => {
      const amount = this.appendUnit(UNROUNDED.format(limit.value));
      return { ...limit, amount, text: `${limit.word} ${amount}` };
    });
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
