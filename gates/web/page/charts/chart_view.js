// The chart view of query results: a bar chart or a time chart for each panel that chart_model.js plans.

import { el, pluralize } from "../ui/dom.js";
import { compareNames } from "../ui/format.js";
import { BarChart } from "./bar_chart.js";
import { CHART_TYPES, mixesQuantities, planChart } from "./chart_model.js";
import { DrawingView, describeLimit, variableChoices } from "./drawing_view.js";
import { nameRows, nameUnboundRow } from "./row_names.js";
import { TimeChart } from "./time_chart.js";
import { MIXED_QUANTITIES_NOTE } from "./value_format.js";

export class ChartView extends DrawingView {
  constructor(label, settings) {
    super(label, settings);
    this.charts = [];
    this.body.classList.add("chart-panels");
    this.enableScrolling();
  }

  draw(variables, rows) {
    const plan = planChart(variables, rows, this.options, this.sparql, this.textOf);
    const { type, columns, keys, panels, itemCount, incompleteRowCount } = plan;
    const hasBars = type === "bar";
    this.showControls(
      ["type", "Type", plan.hasTime ? CHART_TYPES : []],
      ["value", "Value", variableChoices(columns.numbers)],
      ["series", "Series", variableChoices([...columns.keys, ...(columns.values.length > 1 ? columns.values : [])])],
    );
    const titles = panels.map(panel => namePanel(panel, panels));
    this.prepareCharts(plan, titles);
    const nameColumns = { keys, time: hasBars && columns.time };
    // The names tell the series of all panels apart, so that a panel with one series still says what that is.
    const allRows = [...new Set(panels.flatMap(({ items }) => items.map(({ row }) => row)))];
    const names = nameRows(allRows, nameColumns, this.textOf);
    const namesByRow = new Map(allRows.map((row, index) => [row, names[index]]));
    panels.forEach((panel, panelIndex) => {
      const { items, variable, column, period } = panel;
      const namedItems = items.map(item => ({
        ...item,
        format: column.formatOf(item.latestRow ?? item.row),
        iri: namesByRow.get(item.row).iri,
        name: namesByRow.get(item.row).name || nameUnboundRow(item.row, nameColumns) || variable,
      }));
      this.charts[panelIndex].show(
        hasBars ? namedItems : namedItems.sort((a, b) => compareNames(a.name, b.name)),
        type === "column" ? { barWidth: period } : {},
      );
    });
    const limit = describeLimit(panels.flatMap(({ items }) => items).length, itemCount, hasBars ? "bars" : "series");
    const hasSeveralColumns = panels.some(({ variable }) => variable !== panels[0].variable);
    this.showNotes(
      ...this.charts.map(({ note }, index) =>
        note && hasSeveralColumns ? `${panels[index].variable}: ${note}` : note,
      ),
      panels.some(panel => mixesQuantities(panel, columns)) && MIXED_QUANTITIES_NOTE,
      panels[0]?.column.note,
      limit,
      limit && !this.isCompact && "Search or filter the rows to see the others.",
      incompleteRowCount &&
        `Not drawn: ${pluralize(incompleteRowCount, "row")} without a number${hasBars ? "" : " or a time"}.`,
    );
  }

  /** Create a chart for each panel. While the panels stay the same, the charts keep their zoom and hidden series. */
  prepareCharts({ type, hasYears, keys }, titles) {
    const layoutKey = JSON.stringify([type, hasYears, keys, titles]);
    if (layoutKey === this.layoutKey) return;
    this.layoutKey = layoutKey;
    for (const chart of this.charts) chart.destroy();
    const { isCompact, label } = this;
    const Chart = type === "bar" ? BarChart : TimeChart;
    this.charts = titles.map(
      title =>
        new Chart(titles.length > 1 ? `${label}, ${title}` : label, {
          isCompact,
          namesLoneSeries: !isCompact || (titles.length > 1 && keys.length > 0),
          isScatter: type === "point",
          startAtZero: type === "column",
          hasYears,
        }),
    );
    this.body.dataset.type = type;
    this.body.replaceChildren(
      ...titles.map((title, index) =>
        el(
          "div",
          { class: "chart-panel" },
          (titles.length > 1 || !isCompact) && el("div", { class: "chart-title name" }, title),
          this.charts[index].element,
        ),
      ),
    );
  }

  destroy() {
    for (const chart of this.charts) chart.destroy();
    super.destroy();
  }
}

/** Return a panel's title. */
function namePanel({ id, variable, column, scale, items }, panels) {
  const { unit } = column.formatOf(items[0].row);
  const isSplitByOtherColumn =
    scale && scale !== unit && panels.some(other => other.id !== id && other.variable === variable);
  const detail = isSplitByOtherColumn ? `rows with ${scale}` : unit;
  return detail ? `${variable} (${detail})` : variable;
}
