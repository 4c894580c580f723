// The columns of a table in a tile. Unlike the exact values of the Query view, they are made to be read at a glance.

import { classifyColumns } from "../charts/columns.js";
import { ValueFormat, chooseDecimals, renderLimitSign } from "../charts/value_format.js";
import { cachedLabel } from "../rdf/labels.js";
import { TIME_WITH_ZONE, renderCuttableLink, renderTerm, shortName, termText } from "../rdf/term_view.js";
import { serializeTerm, termToNumber, termToTimestamp } from "../rdf/terms.js";
import { el } from "../ui/dom.js";
import { renderRelativeTime } from "../ui/relative_time.js";
import { deriveTitle, parseColumnTitles } from "./column_titles.js";

const MAX_SAMPLED_ROWS = 500;
const MAX_MEASURED_ROWS = 50;
const AGE_CHARACTERS = 11; // as in "119 min ago"
const PLAIN_FORMAT = new ValueFormat();

/** Layout of the cells of a tile's table, given the tile's options. */
export class TileColumns {
  constructor(options) {
    this.options = options;
    this.format = new ValueFormat(options);
    this.hiddenNames = new Set(options.hiddenColumns?.match(/[^\s,?$]+/g));
    this.valueName = null; // of the column that has the unit and the limits
    this.decimalsByName = new Map();
    this.titlesByName = parseColumnTitles(options.columnTitles);
    this.lengthsByName = new Map(); // the characters of a column's title and its longest value so far
    this.showsAges = false;
    this.namesakes = new Set(); // the labels that several resources of one column have had
  }

  getTitle = name => this.titlesByName.get(name) ?? deriveTitle(name);

  /**
   * Adapt the columns to entries in reverse display order. Return a text that changes whenever the layout does.
   *
   * @param isNarrow Whether to show times as their age, which is shorter.
   */
  fit(variables, entries, isNarrow) {
    if (isNarrow !== this.showsAges) this.lengthsByName.clear(); // ages need less room than times
    this.showsAges = isNarrow;
    const rows = entries.slice(-MAX_SAMPLED_ROWS).map(({ row }) => row);
    const { numbers, values } = classifyColumns(variables, rows);
    this.valueName = variables.includes(this.options.value) ? this.options.value : values[0];
    for (const name of numbers) {
      const decimals = chooseDecimals(rows.map(row => termToNumber(row[name]) ?? 0));
      // The decimal places never decrease, so that live values do not make the column jitter.
      this.decimalsByName.set(name, Math.max(decimals, this.decimalsByName.get(name) ?? 0));
    }
    for (const name of variables) {
      this.addNamesakes(rows.map(row => row[name]));
      const lengths = rows.slice(-MAX_MEASURED_ROWS).map(row => this.measureCell(name, row[name]));
      const length = this.getTitle(name).length + Math.max(0, ...lengths);
      this.lengthsByName.set(name, Math.max(length, this.lengthsByName.get(name) ?? 0));
    }
    return JSON.stringify([this.valueName, [...this.decimalsByName], isNarrow, this.namesakes.size]);
  }

  addNamesakes(terms) {
    const iris = new Set(terms.filter(term => term?.type === "uri").map(term => term.value));
    for (const [label, group] of Map.groupBy(iris, cachedLabel)) {
      if (label !== null && group.length > 1) this.namesakes.add(label);
    }
  }

  /** Estimate the characters of a cell. */
  measureCell(name, term) {
    if (this.isShownAsAge(term)) return AGE_CHARACTERS;
    return (
      termText(term).length + (name === this.valueName ? this.format.unit.length + 2 * this.format.limits.length : 0)
    );
  }

  /** A time without a zone has no known age. */
  isShownAsAge(term) {
    return this.showsAges && termToTimestamp(term) !== null && TIME_WITH_ZONE.test(term.value);
  }

  renderCell(name, term) {
    if (term?.type === "uri") {
      return renderCuttableLink(term, label =>
        this.namesakes.has(label) ? `${label} (${shortName(term.value)})` : label,
      );
    }
    if (this.isShownAsAge(term)) return renderRelativeTime(termToTimestamp(term));
    const number = termToNumber(term);
    if (number === null) return term ? renderText(term) : "";
    const format = name === this.valueName ? this.format : PLAIN_FORMAT;
    const decimals = format.decimals ?? this.decimalsByName.get(name);
    // Years, IDs and coordinates must get no separators and lose no digits. A unit or a limit marks a quantity.
    const isAsWritten = format.decimals === null && !decimals && !format.unit && format.limits.length === 0;
    const limit = format.findExceededLimit(number);
    return el(
      "span",
      { class: limit && `beyond-limit ${limit.id}`, title: serializeTerm(term) },
      limit && renderLimitSign(limit),
      format.appendUnit(isAsWritten ? termText(term) : format.formatNumber(number, decimals)),
    );
  }
}

function renderText(term) {
  const element = renderTerm(term);
  element.classList.add("cell-text");
  element.style.setProperty("--characters", element.textContent.length); // limits how narrow the column can get
  return element;
}
