// The units and limits of a column of query results. Tables, charts, numbers and maps all read them from here.

import { rowKey } from "../rdf/terms.js";
import { decideFormat, describeProblems } from "./value_format.js";

/** The formats of the values of one variable. */
export class ColumnFormat {
  /**
   * @param columns The result of `classifyColumns`.
   * @param rows All rows, because one that is out of sight can have another unit, or a wrong limit, too.
   */
  constructor(options, variable, columns, rows, textOf) {
    Object.assign(this, { columns, textOf, unitVariable: columns.unitsByValue.get(variable) });
    this.scalesByValue = new Map();
    // A stored map can name its unit by an IRI.
    const unit = /^(https?|urn):/.test(options.unit) ? textOf({ type: "uri", value: options.unit }) : options.unit;
    this.options = { ...options, unit };
    this.describingVariables = [this.unitVariable, ...columns.limits].filter(Boolean);
    const rowsByKey = new Map(rows.map(row => [rowKey(row, this.describingVariables), row]));
    this.allUnits = [...new Set(Array.from(rowsByKey.values(), row => textOf(row[this.unitVariable])))].sort();
    this.formatsByKey = new Map(Array.from(rowsByKey, ([key, row]) => [key, this.decide(row, [row])]));
    this.note = describeProblems([...this.formatsByKey.values()]);
  }

  /** Return the ValueFormat for the value of a row. */
  formatOf(row) {
    return this.formatsByKey.get(rowKey(row, this.describingVariables)) ?? this.decide(row, [row]);
  }

  /** Return the ValueFormat for a value in the unit of a row, with the limits that all `limitRows` have. */
  decide(row, limitRows = []) {
    const { options, allUnits, columns } = this;
    const keyColumns = [...columns.keys, ...columns.values, columns.time];
    const rows = columns.limits.length > 0 ? limitRows : [];
    return decideFormat(options, this.textOf(row[this.unitVariable]), { rows, keyColumns, allUnits });
  }

  /** Return a text that is the same for rows whose values may be compared. Another column's unit separates them too. */
  findScale = row => {
    const term = row[this.unitVariable ?? this.columns.units[0]];
    if (!this.scalesByValue.has(term?.value))
      this.scalesByValue.set(term?.value, this.textOf(term) || this.options.unit || "");
    return this.scalesByValue.get(term?.value);
  };
}
