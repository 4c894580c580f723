// The present values of a sensor: its own, and the latest reading of each of its series.

import { patchChildren } from "../charts/patch.js";
import { queryParameters } from "../query/query_route.js";
import { readableName } from "../rdf/query_writer.js";
import { termText } from "../rdf/term_view.js";
import { termToNumber, termToTimestamp } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { el } from "../ui/dom.js";
import { formatDateTime, limitText } from "../ui/format.js";
import { icon, iconButton } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import { buildLatestReadingQuery, buildSeriesQuery, buildValueQuery } from "./resource_queries.js";
import { MAX_SERIES, isTimeRow, isUnitRow, isValueRow } from "./series_discovery.js";
import { SteadyDecimals } from "./steady_decimals.js";

// The local names of a time that says when the resource's values were measured. Any other time, such as the start of an
// alarm or the last battery change, would make a fresh value look old.
const VALUE_TIME_NAME =
  /^(has|last|date|_)*(result|phenomenon|observ|measur|read|record|report|sampl|updat|modif|chang|generated|value|seen|(time|date|at|ts|when)$)|time_?stamp$/i;

// A reading and the value that repeats it arrive in separate notifications.
const MAX_REPEAT_DELAY_MS = 2000;

const toComparable = term => termToNumber(term) ?? term.value;
const isValueTimeRow = row => isTimeRow(row) && VALUE_TIME_NAME.test(row.property.value.replace(/^.*[#/:]/, ""));

/** Give the time of the reading that a value repeats. Today's date is left out. */
function describeRepeat({ time }) {
  const [today] = formatDateTime(Date.now()).split(" ");
  return `Updated ${termText(time).replace(`${today} `, "")}`;
}

/** Return the unit among the rows of a resource's properties, if there is exactly one. */
export function findOwnUnit(rows) {
  const units = rows.filter(isUnitRow).map(({ value }) => value);
  return new Set(units.map(({ value }) => value)).size === 1 ? units[0] : undefined;
}

/** Row of cards, each with a value, its unit and its time. */
export class ResourceValues {
  /**
   * @param getName Returns the label of the resource.
   * @param properties The ResourceTriples that edits the resource's values.
   */
  constructor(iri, getName, properties) {
    this.properties = properties;
    this.iri = iri;
    this.getName = getName;
    this.resultsByQuery = new Map();
    this.alarmProperties = [];
    this.decimals = new SteadyDecimals();
    this.repeatingProperties = null; // those that have had the value of the latest reading since the page was opened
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
    this.ownValues = findOwnValues(rows);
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
    results.run(sparql, { isLive: true });
    for (const type of ["rows", "rejected"]) results.addEventListener(type, () => this.render());
    return results;
  }

  render() {
    const readings = this.latest
      .map(({ series, sparql }) => {
        const results = this.resultsByQuery.get(sparql);
        return { series, name: series.name || "Latest reading", error: results.error, ...results.rows()[0] };
      })
      .filter(({ value, error }) => value || error);
    // A sensor's own value usually repeats its latest reading, or is newer.
    const isSuperseded =
      this.latest.length === 1 &&
      this.ownValues.some(
        ({ isMain, time }) => isMain && time && termToTimestamp(time) >= termToTimestamp(readings[0]?.time),
      );
    const repeat = this.latest.length === 1 && !isSuperseded && this.findRepeat(readings[0]);
    const cards = [
      ...(isSuperseded || repeat ? [] : readings),
      ...this.ownValues.map(card =>
        card === repeat
          ? {
              ...card,
              unit: card.unit ?? readings[0].unit,
              note: describeRepeat(readings[0]),
            }
          : card,
      ),
    ];
    this.element.hidden = cards.length === 0;
    patchChildren(
      this.element,
      cards.map(card => this.renderCard(card)),
    );
  }

  /** Return the own value that repeats a reading, if any. One that has differed for a while no longer counts. */
  findRepeat(reading) {
    if (!reading?.value) return undefined;
    const equalProperties = this.ownValues
      .filter(
        ({ name, value }) =>
          toComparable(value) === toComparable(reading.value) && [name, ""].includes(reading.series.name),
      )
      .map(({ property }) => property);
    this.repeatingProperties ??= equalProperties;
    this.equalProperties = equalProperties;
    if (this.repeatingProperties.every(property => equalProperties.includes(property))) {
      clearTimeout(this.repeatTimer);
      this.repeatTimer = null;
    } else {
      this.repeatTimer ??= setTimeout(() => {
        this.repeatingProperties = this.repeatingProperties.filter(property => this.equalProperties.includes(property));
        this.render();
      }, MAX_REPEAT_DELAY_MS);
    }
    return this.ownValues.find(({ property }) => this.repeatingProperties.includes(property));
  }

  renderCard({ name, value, unit, time, note, error, series, property }) {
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
        ` ${termText(unit)} `,
        hasAlarm && el("span", { class: "badge error" }, "Alarm"),
        el("small", {}, error || note || termText(time)),
      ),
    );
  }

  destroy() {
    clearTimeout(this.repeatTimer);
    for (const results of this.resultsByQuery.values()) results.stop();
  }
}

/** Return a resource's own values. Among several, the unit belongs only to the one that is called a value. */
export function findOwnValues(rows) {
  const valueRows = [...Map.groupBy(rows.filter(isValueRow), ({ property }) => property.value).values()]
    .filter(column => column.every(({ value }) => value.value === column[0].value.value))
    .map(([row]) => row);
  const [time] = rows
    .filter(isValueTimeRow)
    .map(({ value }) => value)
    .sort((a, b) => termToTimestamp(b) - termToTimestamp(a));
  return valueRows.slice(0, MAX_SERIES).map(({ property, value }) => {
    const isMain = /(value|result|reading)$/i.test(property.value);
    return {
      property: property.value,
      name: readableName(property.value),
      value,
      time,
      isMain,
      unit: isMain || valueRows.length === 1 ? findOwnUnit(rows) : undefined,
    };
  });
}
