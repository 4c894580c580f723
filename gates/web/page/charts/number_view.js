// The number view of query results: one large value, a small tile for each of several values, or the number of rows.

import { isMeasurement, termToNumber } from "../rdf/terms.js";
import { el } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { classifyColumns } from "./columns.js";
import { DrawingView, describeLimit, renderName, variableChoices } from "./drawing_view.js";
import { patchChildren } from "./patch.js";
import { nameRows, nameUnboundRow } from "./row_names.js";
import { chooseDecimals, decideFormat, describeProblems, renderLimitSign } from "./value_format.js";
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
export const NO_VALUE = "–";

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
    const readUnit = row => this.textOf(row[columns.unitsByValue.get(variable)]);
    const allUnits = [...new Set(rows.map(readUnit))];
    const findFormat = (row, limitRows) => decideFormat(this.options, readUnit(row), { rows: limitRows, allUnits });
    let figures;
    if (variable === ROW_COUNT) figures = [this.describeCount(rows.length)];
    else if (summary) figures = this.summarize(rows, variable, summary, readUnit, findFormat);
    else figures = this.readFigures(rows.slice(0, MAX_TILES), columns, variable, findFormat);
    const hasLimits = (figures[0]?.format ?? decideFormat(this.options)).limits.length > 0;
    patchChildren(this.body, [renderFigures(figures, hasLimits, "No rows")]);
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
  summarize(rows, variable, [, name, compute], readUnit, findFormat) {
    const numericRows = rows.filter(row => termToNumber(row[variable]) !== null);
    const groups = [...Map.groupBy(numericRows, readUnit).values()].map(group => ({
      group,
      format: findFormat(group[0], []),
    }));
    // Rows that state the tile's unit belong with those that state none.
    return [...Map.groupBy(groups, ({ format }) => format.unit).values()].slice(0, MAX_TILES).map(parts => {
      const number = compute(parts.flatMap(({ group }) => group).map(row => termToNumber(row[variable])));
      const [{ format }] = parts;
      const limit = format.findExceededLimit(number);
      return { name, format, unit: format.unit, text: format.formatNumber(number), limit };
    });
  }

  describeCount(count) {
    const format = decideFormat(this.options);
    const unit = format.unit || (this.isCompact ? "" : `row${count === 1 ? "" : "s"}`);
    return { format, text: formatNumber(count), unit, limit: format.findExceededLimit(count) };
  }

  readFigures(rows, { keys, time, values }, variable, findFormat) {
    const nameColumns = { keys: keys.filter(name => name !== variable), time };
    const names = nameRows(rows, nameColumns, this.textOf);
    const decimals = rows.length > 1 ? chooseDecimals(rows.map(row => termToNumber(row[variable]) ?? 0)) : null;
    return rows.map((row, index) => {
      const number = termToNumber(row[variable]);
      const format = findFormat(row, [row]);
      return {
        format,
        iri: names[index].iri,
        name: names[index].name || nameUnboundRow(row, nameColumns) || (values.length > 1 ? variable : ""),
        text: number === null ? this.textOf(row[variable]) || NO_VALUE : format.formatNumber(number, decimals),
        unit: format.unit,
        limit: format.findExceededLimit(number),
      };
    });
  }
}

/**
 * Render one large number, or a small tile for each of several.
 *
 * Each figure is { name, iri, text, unit, limit }, and optionally has a `trend` line, a line of `detail`, and `isOld`.
 */
export function renderFigures(figures, hasLimits, emptyText) {
  if (figures.length > 1) return renderTiles(figures);
  return renderLargeFigure(figures[0] ?? { text: NO_VALUE, unit: "", name: emptyText }, hasLimits);
}

const renderDetail = ({ detail }) => (detail ? el("div", { class: "figure-detail" }, detail) : null);

function renderQuantity({ text, unit, limit, isOld }) {
  return el(
    "div",
    { class: `quantity${isOld ? " old" : ""}${limit ? ` beyond-limit ${limit.id}` : ""}` },
    limit && renderLimitSign(limit),
    el("span", { class: "value" }, text),
    unit && el("span", { class: "unit" }, ` ${unit}`),
  );
}

/** With `hasLimits`, there is always room for a limit's sign and caption, so that the number keeps its size and line. */
function renderLargeFigure(figure, hasLimits) {
  const { text, unit, limit } = figure;
  const caption = { ...figure, name: [figure.name, limit?.text].filter(Boolean).join(" · ") };
  const element = el(
    "div",
    { class: "large-number" },
    renderQuantity(figure),
    (caption.name || hasLimits) && renderName(caption),
    renderDetail(figure),
    figure.trend,
  );
  element.style.setProperty("--characters", text.length + 0.6 * unit.length + (hasLimits ? 1 : 0)); // the font shrinks to fit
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
