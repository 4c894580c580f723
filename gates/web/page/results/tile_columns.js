// The columns of a table in a tile. Unlike the exact values of the Query view, they are made to be read at a glance.

import { classifyColumns } from "../charts/columns.js";
import {
  chooseDecimals,
  decideFormat,
  describeProblems,
  isLimitVariable,
  renderLimitSign,
} from "../charts/value_format.js";
import { cachedLabel } from "../rdf/labels.js";
import { TIME_WITH_ZONE, renderCuttableLink, renderTerm, shortName, termText } from "../rdf/term_view.js";
import { rowKey, serializeTerm, termToNumber, termToTimestamp } from "../rdf/terms.js";
import { el } from "../ui/dom.js";
import { renderRelativeTime } from "../ui/relative_time.js";
import { deriveTitle, parseColumnTitles } from "./column_titles.js";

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
    this.unitName = undefined; // of the column that states the unit of that one
    this.allUnits = [];
    this.note = ""; // on the limits that are not used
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
    const { numbers, values, unitsByValue } = classifyColumns(variables, rows);
    this.valueName = variables.includes(this.options.value) ? this.options.value : values[0];
    this.unitName = unitsByValue.get(this.valueName);
    // A row that is out of sight can have another unit, or a wrong limit, too.
    const describingNames = [this.unitName, ...variables.filter(isLimitVariable)].filter(Boolean);
    const allRows = describingNames.length ? entries.map(({ row }) => row) : [];
    const distinctRows = [...new Map(allRows.map(row => [rowKey(row, describingNames), row])).values()];
    this.allUnits = [...new Set(distinctRows.map(row => termText(row[this.unitName])))].sort();
    this.note = describeProblems(distinctRows.map(row => this.findFormat(this.valueName, row)));
    for (const name of numbers) {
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
    return JSON.stringify([this.valueName, this.allUnits, [...this.decimalsByName], isNarrow, this.namesakes.size]);
  }

  addNamesakes(terms) {
    const iris = new Set(terms.filter(term => term?.type === "uri").map(term => term.value));
    for (const [label, group] of Map.groupBy(iris, cachedLabel)) {
      if (label !== null && group.length > 1) this.namesakes.add(label);
    }
  }

  findFormat(name, row) {
    if (name !== this.valueName) return PLAIN_FORMAT;
    return decideFormat(this.options, termText(row[this.unitName]), { rows: [row], allUnits: this.allUnits });
  }

  /** Return whether a change of some columns changes how another column's cell looks. */
  dependsOn(name, changedNames) {
    return name === this.valueName && changedNames.some(other => other === this.unitName || isLimitVariable(other));
  }

  /** Estimate the characters of a cell. */
  measureCell(name, row) {
    if (this.isShownAsAge(row[name])) return AGE_CHARACTERS;
    const { unit, limits } = this.findFormat(name, row);
    return termText(row[name]).length + (this.showsUnitColumn(row) ? 0 : unit.length) + 2 * limits.length;
  }

  showsUnitColumn(row) {
    return Boolean(row[this.unitName]) && !this.hiddenNames.has(this.unitName);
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
    const number = termToNumber(term);
    if (number === null) return term ? renderText(term) : "";
    const format = this.findFormat(name, row);
    const decimals = format.decimals ?? this.decimalsByName.get(name);
    // Years, IDs and coordinates must get no separators and lose no digits. A unit or a limit marks a quantity.
    const isAsWritten = format.decimals === null && !decimals && !format.unit && format.limits.length === 0;
    const limit = format.findExceededLimit(number);
    const text = isAsWritten ? termText(term) : format.formatNumber(number, decimals);
    return el(
      "span",
      { class: limit && `beyond-limit ${limit.id}`, title: serializeTerm(term) },
      limit && renderLimitSign(limit),
      this.showsUnitColumn(row) ? text : format.appendUnit(text),
    );
  }
}

function renderText(term) {
  const element = renderTerm(term);
  element.classList.add("cell-text");
  element.style.setProperty("--characters", element.textContent.length); // limits how narrow the column can get
  return element;
}
