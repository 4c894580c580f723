// A time chart in a card with a title.

import { TimeChart } from "../charts/time_chart.js";
import { decideFormat } from "../charts/value_format.js";
import { el } from "../ui/dom.js";

/** Create a card that shows `emptyText` while its chart has no points. Return { element, show(series) }. */
export function createChartCard(title, unit, emptyText) {
  const chart = new TimeChart(title, { isCompact: true, startAtZero: true, minSpanMs: 30_000 });
  const format = decideFormat({ unit });
  const plot = el("div", { class: "chart-card-body", hidden: true }, chart.element);
  const placeholder = el("p", { class: "chart-card-body muted" }, emptyText);
  return {
    element: el("div", { class: "card chart-card" }, el("h3", {}, title), plot, placeholder),
    show(series) {
      placeholder.hidden = series.some(({ points }) => points.length > 0);
      plot.hidden = !placeholder.hidden;
      chart.show(series.map(item => ({ ...item, format })));
    },
  };
}
