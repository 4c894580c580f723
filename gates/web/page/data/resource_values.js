// The present values of a sensor: its own, and the latest reading of each of its series.

import { patchChildren } from "../charts/patch.js";
import { decideFormat } from "../charts/value_format.js";
import { queryParameters } from "../query/query_route.js";
import { termText } from "../rdf/term_view.js";
import { termToNumber } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { el } from "../ui/dom.js";
import { limitText } from "../ui/format.js";
import { icon, iconButton } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import { listPresentValues } from "./present_values.js";
import { buildLatestReadingQuery, buildSeriesQuery, buildValueQuery } from "./resource_queries.js";
import { SteadyDecimals } from "./steady_decimals.js";

/** Row of cards, each with a value, its unit and its time. */
export class ResourceValues {
  /**
   * @param getName Returns the label of the resource.
   * @param properties The ResourceTriples that edits the resource's values.
   * @param onSeriesEnd Called when a series has no readings any more, as after a change of their unit.
   */
  constructor(iri, getName, properties, onSeriesEnd) {
    this.onSeriesEnd = onSeriesEnd;
    this.properties = properties;
    this.iri = iri;
    this.getName = getName;
    this.resultsByQuery = new Map();
    this.alarmProperties = [];
    this.decimals = new SteadyDecimals();
    const click = ({ target }) => {
      const row = this.findEditableRow(target.closest("button")?.dataset.property);
      if (row) properties.edit(row);
    };
    this.element = el("dl", { class: "cards resource-values", hidden: true, on: { click } });
  }

  /** Return the row of a property's value, if there is exactly one that the client can edit. */
  findEditableRow(propertyIri) {
    const rows = this.rows.filter(row => row.property.value === propertyIri && this.properties.canEdit(row));
    return rows.length === 1 ? rows[0] : null;
  }

  /** Show the values among the rows of the resource's properties, and subscribe to the latest reading of each series. */
  show(rows, allSeries) {
    this.rows = rows;
    this.latest = allSeries.map(series => ({
      series,
      sparql: buildSeriesQuery("Latest reading", series, { limit: 1 }),
    }));
    const previous = this.resultsByQuery;
    this.resultsByQuery = new Map(
      this.latest.map(({ sparql }) => [sparql, previous.get(sparql) ?? this.subscribe(sparql)]),
    );
    for (const [sparql, results] of previous) if (!this.resultsByQuery.has(sparql)) results.stop();
    this.render();
  }

  /** Mark the cards of the quantities with these IRIs as having an open alarm. */
  markAlarms(properties) {
    this.alarmProperties = properties;
    if (this.latest) this.render();
  }

  subscribe(sparql) {
    const results = new QueryResults();
    results.addEventListener("rows", () => results.bag.size === 0 && this.onSeriesEnd());
    results.run(sparql, { isLive: true });
    for (const type of ["rows", "rejected"]) results.addEventListener(type, () => this.render());
    return results;
  }

  render() {
    const readings = this.latest.map(({ series, sparql }) => {
      const results = this.resultsByQuery.get(sparql);
      return { series, error: results.error, ...results.rows()[0] };
    });
    const cards = listPresentValues(this.rows, readings);
    this.element.hidden = cards.length === 0;
    patchChildren(
      this.element,
      cards.map(card => this.renderCard({ ...card, name: card.name || "Latest reading" })),
    );
  }

  renderCard({ name, value, unit, time, error, series, property }) {
    const title = `${this.getName()}: ${name}`;
    const sparql = series ? buildLatestReadingQuery(title, series) : buildValueQuery(title, this.iri, property, unit);
    const isNumber = termToNumber(value) !== null;
    const href = routeHref("query", queryParameters({ sparql, isLive: true, view: isNumber ? "number" : "table" }));
    const attributes = { class: "quiet needs-update", "data-property": property }; // the list handles the click
    const text = this.decimals.format(property ?? name, value);
    const changeButton = this.findEditableRow(property) && iconButton("Pencil", `Change ${name}`, null, attributes);
    const iris = series ? series.dimensions.map(({ term }) => term?.value) : [property];
    const hasAlarm = iris.some(iri => this.alarmProperties.includes(iri));
    return el(
      "div",
      {},
      el(
        "dt",
        { class: "tools" },
        el("span", { class: "spacer" }, name),
        el("a", { class: "button quiet", href, "aria-label": "Pin or notify", title: "Pin or notify" }, icon("Pin")),
        changeButton,
      ),
      el(
        "dd",
        {},
        el("strong", { class: isNumber ? "" : "is-text" }, limitText(text)),
        ` ${decideFormat({}, termText(unit)).unit} `,
        hasAlarm && el("span", { class: "badge error" }, "Alarm"),
        el("small", {}, error || termText(time)),
      ),
    );
  }

  destroy() {
    for (const results of this.resultsByQuery.values()) results.stop();
  }
}
