// The live chart of one of a resource's series of observations. A period with too many readings is shown as averages.

import { selectRows } from "../api/broker.js";
import { pinToDashboard } from "../dashboards/pin_dialog.js";
import { ALL_TIME, HOUR_MS, TIME_RANGES, measureRange } from "../history/time_ranges.js";
import { queryParameters } from "../query/query_route.js";
import { termText } from "../rdf/term_view.js";
import { termToTimestamp } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { ResultsDisplay } from "../results/results_display.js";
import { createProblemNotice } from "../results/results_status.js";
import { segmentedControl } from "../ui/controls.js";
import { el, pluralize, setText } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { navigate } from "../ui/router.js";
import { MAX_POINTS, buildSeriesQuery } from "./resource_queries.js";

const BUCKETS = [
  { name: "second", ms: 1000, length: 19, suffix: "" },
  { name: "minute", ms: 60_000, length: 16, suffix: ":00" },
  { name: "hour", ms: HOUR_MS, length: 13, suffix: ":00:00" },
  { name: "day", ms: 24 * HOUR_MS, length: 10, suffix: "T00:00:00" },
  { name: "month", ms: Infinity, length: 7, suffix: "-01T00:00:00" },
];

const listProperties = ({ timePath, valuePath }) => [...timePath, ...valuePath];

/** Return the name of a series, with the unit or the properties that tell it from other series of its subject. */
function nameChoice(series, allSeries) {
  const peers = allSeries.filter(({ subject }) => subject === series.subject);
  const namesakes = peers.filter(({ unit }) => unit?.value === series.unit?.value);
  const details = listProperties(series)
    .filter(iri => !namesakes.every(other => listProperties(other).includes(iri)))
    .map(iri => termText({ type: "uri", value: iri }));
  if (namesakes.length < peers.length) details.unshift(termText(series.unit) || "no unit");
  return (series.name || "Value") + (details.length > 0 ? ` (${details.join(", ")})` : "");
}

/** Fetch the time between the first and the last reading of a series, or Infinity if that fails. */
async function fetchSpan(series) {
  const [row] = await selectRows(buildSeriesQuery("Span", series, { isSpan: true })).catch(() => []);
  return row ? termToTimestamp(row.last) - termToTimestamp(row.first) : Infinity;
}

/** Card with a chart, and the choice of its series and period. */
export class ResourceHistory {
  /**
   * @param getResourceName Returns the resource's label, for the titles of tiles and queries.
   * @param address Has `get(name)` and `set(name, value)` for the parameters of the page's address.
   */
  constructor(getResourceName, address) {
    this.getResourceName = getResourceName;
    this.address = address;
    this.period = TIME_RANGES.find(({ id }) => id === address.get("range"))?.id ?? ALL_TIME;
    this.results = new QueryResults();
    this.display = new ResultsDisplay(this.results, "History", {
      isCompact: true,
      placeholder: "No readings in this period. Choose a longer one.",
    });
    this.display.setView("chart");
    const change = () => {
      address.set("series", this.seriesSelect.value);
      this.update();
    };
    this.seriesSelect = el("select", { "aria-label": "Series", on: { change } });
    const periodSwitch = segmentedControl("Period", TIME_RANGES, id => {
      this.period = id;
      address.set("range", id);
      this.update();
    });
    periodSwitch.select(this.period);
    this.summary = el("span", { class: "muted spacer history-summary" });
    this.heading = el("h3", { tabindex: -1 }, "History");
    const openQuery = () => navigate("query", queryParameters({ ...this.describeTile(), isLive: true }));
    this.element = el(
      "section",
      { class: "card resource-history", "aria-label": "History", hidden: true },
      el(
        "div",
        { class: "tools" },
        this.heading,
        this.seriesSelect,
        this.summary,
        periodSwitch.element,
        labeledButton("Pin", "Pin", () => pinToDashboard(this.describeTile(), this.results), { class: "quiet" }),
        labeledButton("SquareTerminal", "Open in Query", openQuery, { class: "quiet" }),
      ),
      createProblemNotice(this.results),
      this.display.element,
    );
    this.results.addEventListener("rows", () => this.handleRows());
  }

  get duration() {
    return this.period === ALL_TIME ? undefined : this.period;
  }

  setTitle(title) {
    setText(this.heading, title);
    this.element.ariaLabel = title;
  }

  /** Offer these series. The chart stays as it is if its series is among them. */
  show(allSeries) {
    this.allSeries = allSeries;
    this.element.hidden = allSeries.length === 0;
    this.seriesSelect.hidden = allSeries.length < 2;
    const names = allSeries.map(series => nameChoice(series, allSeries));
    const choices = JSON.stringify([allSeries.map(({ key }) => key), names]);
    if (choices !== this.choices) {
      const value = this.address.get("series") ?? this.seriesSelect.value;
      this.seriesSelect.replaceChildren(
        ...allSeries.map(({ key }, index) => el("option", { value: key, selected: key === value }, names[index])),
      );
    }
    this.choices = choices;
    this.update();
  }

  update() {
    this.series = this.allSeries[this.seriesSelect.selectedIndex];
    const selection = this.series && buildSeriesQuery("History", this.series, { duration: this.duration });
    if (selection === this.selection) return;
    this.selection = selection;
    if (this.series) this.subscribe(!this.duration && this.series.count >= MAX_POINTS);
    else this.results.stop();
  }

  async subscribe(isAveraged) {
    const { selection, series } = this;
    this.results.stop();
    setText(this.summary, "Loading…");
    const spanMs = Math.min(measureRange(this.period), isAveraged ? await fetchSpan(series) : Infinity);
    if (selection !== this.selection) return;
    const fits = ({ ms }) => spanMs < 0.8 * MAX_POINTS * ms && (!series.hasDates || ms > HOUR_MS);
    this.bucket = isAveraged ? (BUCKETS.find(fits) ?? BUCKETS.at(-1)) : null;
    this.results.run(this.describeTile().sparql, { isLive: true });
  }

  handleRows() {
    if (this.results.state !== "live") return;
    const { size } = this.results.bag;
    if (size >= MAX_POINTS && !this.bucket) return void this.subscribe(true);
    const contents = this.bucket
      ? `${pluralize(size, "average")}, one per ${this.bucket.name}`
      : pluralize(size, "reading");
    setText(this.summary, size >= MAX_POINTS ? `The latest ${contents}` : contents);
  }

  describeTile() {
    const { series, bucket, duration } = this;
    const title = [this.getResourceName(), series.name, bucket && `average per ${bucket.name}`]
      .filter(Boolean)
      .join(", ");
    return { title, sparql: buildSeriesQuery(title, series, { duration, bucket }), view: "chart", options: {} };
  }

  destroy() {
    this.selection = null;
    this.results.stop();
    this.display.destroy();
  }
}
