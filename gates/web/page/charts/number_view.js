// The number view of query results: one large value, a small tile for each of several values, or the number of rows.

import { isMeasurement, termToNumber } from "../rdf/terms.js";
import { el } from "../ui/dom.js";
import { ColumnFormat } from "./column_format.js";
import { classifyColumns } from "./columns.js";
import { DrawingView, describeLimit, renderName, variableChoices } from "./drawing_view.js";
import { patchChildren } from "./patch.js";
import { nameRows, nameUnboundRow } from "./row_names.js";
import { chooseDecimals, decideFormat, describeProblems } from "./value_format.js";
import { findExtent } from "./values.js";

const sum = numbers => numbers.reduce((a, b) => a + b);
const SUMMARIES = [
  ["average", "Average", numbers => sum(numbers) / numbers.length],
  ["min", "Minimum", numbers => findExtent(numbers)[0]],
  ["max", "Maximum", numbers => findExtent(numbers)[1]],
  ["sum", "Sum", sum],
];
const ROW_COUNT = "*"; // as in COUNT(*); no variable can have this name
const MAX_TILES = 300;
const NO_VALUE = "–";

export class NumberView extends DrawingView {
  constructor(label, settings) {
    super(label, settings);
    this.enableScrolling();
  }

  draw(variables, rows) {
    const columns = classifyColumns(variables, rows);
    const variable = this.chooseVariable(variables, rows, columns);
    const canSummarize = columns.numbers.includes(variable);
    const summary = canSummarize && SUMMARIES.find(([id]) => id === this.options.summary);
    this.showControls(
      ["value", "Value", [[ROW_COUNT, "Number of rows"], ...variableChoices(variables)]],
      ["summary", "Summary", canSummarize && rows.length > 1 ? SUMMARIES : []],
    );
    const column = new ColumnFormat(this.options, variable, columns, rows, this.textOf);
    let figures;
    if (variable === ROW_COUNT) figures = [this.describeCount(rows.length)];
    else if (summary) figures = this.summarize(rows, variable, summary, column);
    else figures = this.readFigures(rows.slice(0, MAX_TILES), variable, column);
    patchChildren(this.body, [renderFigures(figures, "No rows")]);
    this.showNotes(
      describeProblems(figures.map(({ format }) => format)),
      variable !== ROW_COUNT && !summary && describeLimit(figures.length, rows.length, "rows"),
      this.isCompact &&
        this.body.scrollHeight > this.body.clientHeight &&
        figures.length > 1 &&
        `Scroll to see all ${figures.length}.`,
    );
  }

  chooseVariable(variables, rows, { values }) {
    if ([ROW_COUNT, ...variables].includes(this.options.value)) return this.options.value;
    if (rows.length === 0) return variables[0]; // a count of 0 would look like a reading
    // The answer to an ASK query is such a cell, and so is the unbound MAX of no values.
    const cell = rows[0]?.[variables[0]];
    if (variables.length === 1 && rows.length === 1 && (!cell || isMeasurement(cell))) return variables[0];
    return values[0] ?? ROW_COUNT;
  }

  /** Return one figure for each unit, because values in different units cannot be combined. */
  summarize(rows, variable, [id, name, compute], column) {
    const numericRows = rows.filter(row => termToNumber(row[variable]) !== null);
    const groups = [...Map.groupBy(numericRows, column.findScale)];
    return groups.slice(0, MAX_TILES).map(([scale, group]) => {
      const value = compute(group.map(row => termToNumber(row[variable])));
      // An extreme is the value of a row, and so has that row's limits. Those of single rows do not apply to a sum.
      const sources = ["min", "max"].includes(id) ? group.filter(row => termToNumber(row[variable]) === value) : group;
      const detail = !column.unitVariable && groups.length > 1 && `Rows with ${scale || "no unit"}`;
      return { name, detail, value, format: column.decide(sources[0], id === "sum" ? [] : sources) };
    });
  }

  describeCount(count) {
    const unit = this.options.unit || (this.isCompact ? "" : `row${count === 1 ? "" : "s"}`);
    return { format: decideFormat({ ...this.options, unit, decimals: "0" }), value: count };
  }

  readFigures(rows, variable, column) {
    const { keys, time, values } = column.columns;
    const nameColumns = { keys: keys.filter(name => name !== variable), time };
    const names = nameRows(rows, nameColumns, this.textOf);
    const decimals = rows.length > 1 ? chooseDecimals(rows.map(row => termToNumber(row[variable]) ?? 0)) : null;
    return rows.map((row, index) => ({
      format: column.formatOf(row),
      iri: names[index].iri,
      name: names[index].name || nameUnboundRow(row, nameColumns) || (values.length > 1 ? variable : ""),
      value: termToNumber(row[variable]) === null ? null : row[variable].value,
      decimals,
      text: this.textOf(row[variable]),
    }));
  }
}

/**
 * Render one large number, or a small tile for each of several.
 *
 * Each figure is { name, iri, format, value }. It can have the `decimals` of its column, a `text` for the case that the
 * value is null, a `trend` line, a line of `detail`, and `isOld`.
 */
export function renderFigures(figures, emptyText) {
  if (figures.length > 1) return renderTiles(figures);
  return renderLargeFigure(figures[0] ?? { format: decideFormat({}), value: null, name: emptyText });
}

const renderDetail = ({ detail }) => (detail ? el("div", { class: "figure-detail" }, detail) : null);

function renderQuantity({ format, value, decimals, text, isOld }) {
  const className = isOld ? "quantity old" : "quantity";
  if (value !== null) return format.render(value, { decimals, className });
  return el("span", { class: className }, el("span", { class: "value" }, text || NO_VALUE));
}

/** With limits, there is always room for a limit's sign and caption, so that the number keeps its size and line. */
function renderLargeFigure(figure) {
  const { format, value } = figure;
  const hasLimits = format.limits.length > 0;
  const quantity = renderQuantity(figure);
  const caption = { ...figure, name: [figure.name, format.findExceededLimit(value)?.text].filter(Boolean).join(" · ") };
  const element = el(
    "div",
    { class: "large-number" },
    quantity,
    (caption.name || hasLimits) && renderName(caption),
    renderDetail(figure),
    figure.trend,
  );
  const { length } = quantity.querySelector(".value").textContent;
  element.style.setProperty("--characters", length + 0.6 * format.unit.length + (hasLimits ? 1 : 0)); // the font shrinks to fit
  return element;
}

function renderTiles(figures) {
  return el(
    "ul",
    { class: "number-tiles" },
    ...figures.map(figure =>
      el("li", {}, renderName(figure), renderQuantity(figure), renderDetail(figure), figure.trend),
    ),
  );
}
