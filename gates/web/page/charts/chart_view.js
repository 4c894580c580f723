// The chart view of query results: a bar chart or a time chart for each panel that chart_model.js plans.

import { el, pluralize } from "../ui/dom.js";
import { BarChart } from "./bar_chart.js";
import { CHART_TYPES, mixesQuantities, planChart } from "./chart_model.js";
import { DrawingView, describeLimit, variableChoices } from "./drawing_view.js";
import { nameRows, nameUnboundRow } from "./row_names.js";
import { TimeChart } from "./time_chart.js";
import { MIXED_QUANTITIES_NOTE, decideFormat, describeProblems } from "./value_format.js";

const NAME_ORDER = new Intl.Collator("en", { numeric: true });

export class ChartView extends DrawingView {
  constructor(label, settings) {
    super(label, settings);
    this.charts = [];
    this.body.classList.add("chart-panels");
    this.enableScrolling();
  }

  draw(variables, rows) {
    const plan = planChart(variables, rows, this.options, this.sparql);
    const { type, columns, keys, panels, itemCount, incompleteRowCount } = plan;
    const hasBars = type === "bar";
    this.showControls(
      ["type", "Type", plan.hasTime ? CHART_TYPES : []],
      ["value", "Value", variableChoices(columns.numbers)],
      ["series", "Series", variableChoices([...columns.keys, ...(columns.values.length > 1 ? columns.values : [])])],
    );
    const descriptions = panels.map(panel => this.describePanel(panel, panels));
    this.prepareCharts(plan, descriptions);
    const nameColumns = { keys, time: hasBars && columns.time };
    // The names tell the series of all panels apart, so that a panel with one series still says what that is.
    const allRows = [...new Set(panels.flatMap(({ items }) => items.map(({ row }) => row)))];
    const namesByRow = new Map(
      nameRows(allRows, nameColumns, this.textOf).map((name, index) => [allRows[index], name]),
    );
    const formats = [];
    panels.forEach((panel, panelIndex) => {
      const { items, variable, period } = panel;
      const namedItems = items.map(item => ({
        ...item,
        format: this.findFormat(panel, panels, [item.latestRow ?? item.row]),
        iri: namesByRow.get(item.row).iri,
        name: namesByRow.get(item.row).name || nameUnboundRow(item.row, nameColumns) || variable,
      }));
      formats.push(...namedItems.map(({ format }) => format));
      this.charts[panelIndex].show(
        hasBars ? namedItems : namedItems.sort((a, b) => NAME_ORDER.compare(a.name, b.name)),
        type === "column" ? { barWidth: period } : {},
      );
    });
    const limit = describeLimit(panels.flatMap(({ items }) => items).length, itemCount, hasBars ? "bars" : "series");
    const hasSeveralColumns = panels.some(({ variable }) => variable !== panels[0].variable);
    this.showNotes(
      ...this.charts.map(({ note }, index) =>
        note && hasSeveralColumns ? `${panels[index].variable}: ${note}` : note,
      ),
      !this.options.unit && panels.some(panel => mixesQuantities(panel, columns)) && MIXED_QUANTITIES_NOTE,
      describeProblems(formats),
      limit,
      limit && !this.isCompact && "Search or filter the rows to see the others.",
      incompleteRowCount &&
        `Not drawn: ${pluralize(incompleteRowCount, "row")} without a number${hasBars ? "" : " or a time"}.`,
    );
  }

  /** Return the format of a panel's values. The options and the rows' limits are for the first column that is drawn. */
  findFormat(panel, panels, rows = []) {
    const readUnit = ({ unit, hasOwnUnit }) => (hasOwnUnit ? this.textOf(unit) : "");
    if (panel.variable !== panels[0].variable) return decideFormat({}, readUnit(panel));
    const allUnits = panels.filter(({ variable }) => variable === panel.variable).map(readUnit);
    return decideFormat(this.options, readUnit(panel), { rows, allUnits });
  }

  /** Return a panel's title and format. */
  describePanel(panel, panels) {
    const { id, variable, unit } = panel;
    const unitText = this.textOf(unit);
    const format = this.findFormat(panel, panels);
    if (format.unit) return { id, format, title: `${variable} (${format.unit})` };
    const isSplitByUnit = unitText && panels.some(other => other.id !== id && other.variable === variable);
    return { id, format, title: isSplitByUnit ? `${variable} (rows with ${unitText})` : variable };
  }

  /** Create a chart for each panel. While the panels stay the same, the charts keep their zoom and hidden series. */
  prepareCharts({ type, hasYears, keys }, panels) {
    const layoutKey = JSON.stringify([type, hasYears, keys, panels]);
    if (layoutKey === this.layoutKey) return;
    this.layoutKey = layoutKey;
    for (const chart of this.charts) chart.destroy();
    const { isCompact, label } = this;
    const Chart = type === "bar" ? BarChart : TimeChart;
    this.charts = panels.map(
      ({ title, format }) =>
        new Chart(panels.length > 1 ? `${label}, ${title}` : label, {
          isCompact,
          namesLoneSeries: !isCompact || (panels.length > 1 && keys.length > 0),
          format,
          unit: format.unit,
          limits: format.limits,
          isScatter: type === "point",
          startAtZero: type === "column",
          hasYears,
        }),
    );
    this.body.dataset.type = type;
    this.body.replaceChildren(
      ...panels.map(({ title }, index) =>
        el(
          "div",
          { class: "chart-panel" },
          (panels.length > 1 || !isCompact) && el("div", { class: "chart-title name" }, title),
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
