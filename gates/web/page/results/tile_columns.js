// The columns of a table in a tile. Unlike the exact values of the Query view, they are made to be read at a glance.

import { ColumnFormat } from "../charts/column_format.js";
import { classifyColumns } from "../charts/columns.js";
import { chooseDecimals, decideFormat } from "../charts/value_format.js";
import { cachedLabel } from "../rdf/labels.js";
import { TIME_WITH_ZONE, renderCuttableLink, renderTerm, shortName, termText } from "../rdf/term_view.js";
import { termToNumber, termToTimestamp } from "../rdf/terms.js";
import { renderRelativeTime } from "../ui/relative_time.js";
import { deriveTitle, parseColumnTitles } from "./column_titles.js";
import { entriesToRows } from "./row_bag.js";

const MAX_SAMPLED_ROWS = 500;
const MAX_MEASURED_ROWS = 50;
const AGE_CHARACTERS = 11; // as in "119 min ago"
const PLAIN_FORMAT = decideFormat({});

/** Layout of the cells of a tile's table, given the tile's options. */
export class TileColumns {
  constructor(options) {
    this.options = options;
    this.hiddenNames = new Set(options.hiddenColumns?.match(/[^\s,?$]+/g));
    this.valueName = null; // of the column that has the unit and the limits
    this.column = null; // the ColumnFormat of that one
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
    const columns = classifyColumns(variables, rows);
    this.valueName = variables.includes(this.options.value) ? this.options.value : columns.values[0];
    this.column = new ColumnFormat(this.options, this.valueName, columns, entriesToRows(entries), termText);
    for (const name of columns.numbers) {
      const decimals = chooseDecimals(rows.map(row => termToNumber(row[name]) ?? 0));
      // The decimal places never decrease, so that live values do not make the column jitter.
      this.decimalsByName.set(name, Math.max(decimals, this.decimalsByName.get(name) ?? 0));
    }
    for (const name of variables) {
      this.addNamesakes(rows.map(row => row[name]));
      const lengths = rows.slice(-MAX_MEASURED_ROWS).map(row => this.measureCell(name, row));
      const length = this.getTitle(name).length + Math.max(0, ...lengths);
      this.lengthsByName.set(name, Math.max(length, this.lengthsByName.get(name) ?? 0));
    }
    return JSON.stringify([
      this.valueName,
      this.column.allUnits,
      [...this.decimalsByName],
      isNarrow,
      this.namesakes.size,
    ]);
  }

  addNamesakes(terms) {
    const iris = new Set(terms.filter(term => term?.type === "uri").map(term => term.value));
    for (const [label, group] of Map.groupBy(iris, cachedLabel)) {
      if (label !== null && group.length > 1) this.namesakes.add(label);
    }
  }

  findFormat(name, row) {
    return name === this.valueName ? this.column.formatOf(row) : PLAIN_FORMAT;
  }

  /** Return whether a change of some columns changes how another column's cell looks. */
  dependsOn(name, changedNames) {
    return name === this.valueName && changedNames.some(other => this.column.describingVariables.includes(other));
  }

  /** Estimate the characters of a cell. */
  measureCell(name, row) {
    if (this.isShownAsAge(row[name])) return AGE_CHARACTERS;
    const { unit, limits } = this.findFormat(name, row);
    return termText(row[name]).length + (this.showsUnitColumn(row) ? 0 : unit.length) + 2 * limits.length;
  }

  showsUnitColumn(row) {
    return Boolean(row[this.column.unitVariable]) && !this.hiddenNames.has(this.column.unitVariable);
  }

  /** A time without a zone has no known age. */
  isShownAsAge(term) {
    return this.showsAges && termToTimestamp(term) !== null && TIME_WITH_ZONE.test(term.value);
  }

  renderCell(name, row) {
    const term = row[name];
    if (term?.type === "uri") {
      return renderCuttableLink(term, label =>
        this.namesakes.has(label) ? `${label} (${shortName(term.value)})` : label,
      );
    }
    if (this.isShownAsAge(term)) return renderRelativeTime(termToTimestamp(term));
    if (termToNumber(term) === null) return term ? renderText(term) : "";
    const format = this.findFormat(name, row);
    const decimals = format.decimals ?? this.decimalsByName.get(name);
    // Years, IDs and coordinates must get no separators and lose no digits. A unit or a limit marks a quantity.
    const isAsWritten = format.decimals === null && !decimals && !format.unit && format.limits.length === 0;
    return isAsWritten
      ? renderTerm(term)
      : format.render(term.value, { decimals, showsUnit: !this.showsUnitColumn(row) });
  }
}

function renderText(term) {
  const element = renderTerm(term);
  element.classList.add("cell-text");
  element.style.setProperty("--characters", element.textContent.length); // limits how narrow the column can get
  return element;
}
