// The present values of the sensors that belong to a resource, such as a room. Each sensor shows what its own page shows
// first: its value, or else its latest readings.

import { OPEN_ALARMS_QUERY } from "../alarms/alarm_query.js";
import { fetchHistories } from "../api/histories.js";
import { hasAlarms } from "../api/settings.js";
import { patchChildren } from "../charts/patch.js";
import { decideFormat } from "../charts/value_format.js";
import { renderTrouble } from "../devices/device_rows.js";
import { INPUT_READING_LINK, findBase, findMaxReadingAge, isDiagnostic } from "../devices/reading_vocabulary.js";
import { requestLabel } from "../rdf/labels.js";
import { renderResourceLink, termText } from "../rdf/term_view.js";
import { termToTimestamp } from "../rdf/terms.js";
import { UNIT_PROPERTY } from "../rdf/units.js";
import { QueryResults } from "../results/query_results.js";
import { RecoveringResults } from "../results/recovering_results.js";
import { arrangeChildren, el, setText } from "../ui/dom.js";
import { renderAge } from "../ui/relative_time.js";
import { inAnyGraph } from "./dataset_statistics.js";
import { findOwnUnit, listPresentValues } from "./present_values.js";
import { buildSeriesQuery, fetchLinks } from "./resource_queries.js";
import { discoverSensors, isValueProperty } from "./sensor_discovery.js";
import { describeSeries, discoverSeries } from "./series_discovery.js";
import { SteadyDecimals } from "./steady_decimals.js";

const MAX_SENSORS = 24;
const MAX_EMPTY_CARDS = 3; // more sensors without a value are only counted
const MAX_VALUES_PER_SENSOR = 3;
// A sensor that is added to a room's zone does not change the room, so no subscription reports it.
const SEARCH_INTERVAL_MS = 30_000;

const isDiagnosticSeries = ({ quantity }) => isDiagnostic(quantity?.value);

/** Section with the live values and the open alarms of each sensor. */
export class LinkedSensors {
  constructor(iri) {
    this.iri = iri;
    this.cardsByIri = new Map();
    this.histories = [];
    this.alarms = new RecoveringResults();
    this.alarms.addEventListener("rows", () => this.markTrouble());
    this.heading = el("h3", {}, "Sensors");
    this.note = el("span", { class: "muted" });
    this.emptyNote = el("span", { class: "muted" });
    this.list = el("ul");
    this.element = el(
      "section",
      { class: "linked-sensors", "aria-label": "Sensors", hidden: true },
      el("div", { class: "tools" }, this.heading, this.note, this.emptyNote),
      this.list,
    );
  }

  /** Find the sensors as `discoverSensors` does, now and at intervals, and subscribe to their values. */
  async search(links, isSensor) {
    this.stopSearch();
    const { signal } = (this.controller = new AbortController());
    try {
      const sensors = await discoverSensors(this.iri, links, isSensor, new Set(this.cardsByIri.keys()), signal);
      if (sensors.some(({ hasReadings }) => hasReadings)) this.histories = await fetchHistories(signal).catch(() => []);
      signal.throwIfAborted();
      this.show(sensors.slice(0, MAX_SENSORS));
      setText(this.note, sensors.length > MAX_SENSORS ? `Only the first ${MAX_SENSORS} are shown.` : "");
      for (const sensor of sensors.slice(0, MAX_SENSORS)) await this.cardsByIri.get(sensor.iri).inspect(sensor, signal);
    } catch (error) {
      if (signal.aborted) return;
      setText(this.note, error.message);
      this.element.hidden = false;
      if (error.status) return; // do not repeat a request that the broker has rejected
    }
    if (links.length > 0 && !signal.aborted) this.scheduleSearch(links, isSensor);
  }

  scheduleSearch(links, isSensor) {
    this.timer = setTimeout(
      () => (document.hidden ? this.scheduleSearch(links, isSensor) : this.search(links, isSensor)),
      SEARCH_INTERVAL_MS,
    );
  }

  stopSearch() {
    this.controller?.abort();
    clearTimeout(this.timer);
  }

  show(sensors) {
    const previous = this.cardsByIri;
    this.cardsByIri = new Map(
      sensors.map(sensor => [
        sensor.iri,
        previous.get(sensor.iri) ?? new SensorCard(sensor, () => this.foldEmptyCards()),
      ]),
    );
    for (const [iri, card] of previous) if (!this.cardsByIri.has(iri)) card.destroy();
    const elements = [...this.cardsByIri.values()].map(({ element }) => element);
    arrangeChildren(this.list, elements);
    const heading = sensors.some(({ isSetpoint }) => isSetpoint) ? "Sensors and setpoints" : "Sensors";
    // A neighbor that a history records need not be a sensor: it can be the district of a station.
    setText(this.heading, sensors.every(({ isCertain }) => isCertain) ? heading : "Related values");
    this.element.hidden = sensors.length === 0;
    // If this subscription fails, so does that to the resource's own alarms, which reports the error.
    if (sensors.length === 0) this.alarms.unfollow();
    else if (hasAlarms && !this.alarms.isLive) this.alarms.follow(OPEN_ALARMS_QUERY);
    this.markTrouble();
    this.foldEmptyCards();
  }

  markTrouble() {
    const alarmsByIri = Map.groupBy(this.alarms.rows(), ({ about }) => about.value);
    for (const [iri, card] of this.cardsByIri) card.markTrouble(alarmsByIri.get(iri) ?? [], this.histories);
  }

  foldEmptyCards() {
    const cards = [...this.cardsByIri.values()];
    const emptyCount = cards.filter(({ isEmpty }) => isEmpty).length;
    const isFolded = emptyCount > MAX_EMPTY_CARDS;
    for (const { element, isEmpty } of cards) element.hidden = isFolded && isEmpty;
    setText(this.emptyNote, isFolded ? `${emptyCount} have no value so far.` : "");
  }

  destroy() {
    this.stopSearch();
    this.show([]);
  }
}

/** List item with the name and the values of one sensor. */
class SensorCard {
  /** @param onRender Called when `isEmpty` may have changed. */
  constructor({ iri, holder }, onRender) {
    this.onRender = onRender;
    this.iri = iri;
    this.series = null; // until the sensor has been inspected
    this.readings = new Map(); // a QueryResults for the key of each series that is shown
    this.decimals = new SteadyDecimals();
    this.alarms = [];
    this.histories = [];
    this.values = el("div");
    this.element = el(
      "li",
      { class: "card" },
      renderResourceLink(iri),
      this.values,
      holder && el("small", {}, "via ", renderResourceLink(holder)),
    );
    this.properties = this.subscribe(`SELECT DISTINCT ?property ?value { ${inAnyGraph(`<${iri}> ?property ?value`)}
      FILTER(isLiteral(?value) || REGEX(STR(?property), "${UNIT_PROPERTY.source}", "i")) }`);
    this.render();
  }

  subscribe(sparql) {
    const results = new QueryResults();
    for (const type of ["rows", "state"]) results.addEventListener(type, () => this.render());
    results.run(sparql, { isLive: true });
    return results;
  }

  /** Subscribe to the latest readings of a sensor without a main value, unless that has been done. */
  async inspect({ hasMainValue, hasReadings }, signal) {
    // A series ends if its reading gets another unit.
    const hasEndedSeries = [...this.readings.values()].some(({ hasResults, bag }) => hasResults && bag.size === 0);
    const hasNews = this.series === null || (hasReadings && !this.hadReadings) || hasEndedSeries;
    if (hasMainValue || !hasNews) return;
    const links = await Promise.all([true, false].map(isIncoming => fetchLinks(this.iri, isIncoming, signal)));
    const allSeries = await discoverSeries(links.flat(), signal);
    signal.throwIfAborted();
    this.hadReadings = hasReadings;
    this.series = allSeries.toSorted((a, b) => isDiagnosticSeries(a) - isDiagnosticSeries(b));
    const subjects = Map.groupBy(describeSeries(this.series), ({ subject }) => subject);
    const shownSeries = [...subjects.values()].slice(0, MAX_VALUES_PER_SENSOR).flat();
    for (const results of this.readings.values()) results.stop();
    this.readings = new Map(
      shownSeries.map(series => [series.key, this.subscribe(buildSeriesQuery("Latest reading", series, { limit: 1 }))]),
    );
    for (const { term } of shownSeries.flatMap(({ dimensions }) => dimensions))
      if (term?.type === "uri") requestLabel(term.value, () => this.render());
    this.render();
  }

  /** Show the rows of the sensor's open alarms. The descriptions of the histories say when a reading is outdated. */
  markTrouble(alarms, histories) {
    Object.assign(this, { alarms, histories });
    this.render();
  }

  /** Return whether a value is an input's reading that no longer holds. Other values may be meant to last. */
  isOutdated({ series, time }) {
    if (!INPUT_READING_LINK.test(series?.link.property)) return false;
    return Date.now() - termToTimestamp(time) > findMaxReadingAge(findBase(series.link.property), this.histories);
  }

  /** Return the results of `listPresentValues` to show. Other numbers only stand in for a sensor's values. */
  listValues() {
    const rows = this.properties.rows();
    const readings = describeSeries(this.series ?? [], findOwnUnit(rows)).map(series => ({
      series,
      ...this.readings.get(series.key)?.rows()[0],
    }));
    const allValues = listPresentValues(rows, readings);
    const values = allValues.filter(({ series, property }) => series || isValueProperty(property));
    if (values.length === 0) return allValues;
    const [first] = values;
    return values.length === 1 && (first.series || first.isMain) ? [{ ...first, name: "" }] : values;
  }

  render() {
    if (!this.properties) return;
    const subscriptions = [this.properties, ...this.readings.values()];
    const problem = subscriptions.find(results => results.problem)?.problem;
    const values = this.listValues().slice(0, MAX_VALUES_PER_SENSOR);
    const isSilent = values.length > 0 && values.every(value => this.isOutdated(value));
    const isLoading = this.series === null || subscriptions.some(({ hasResults }) => !hasResults);
    const isBlank = values.length === 0 && !problem;
    this.isEmpty = isBlank && !isLoading && this.alarms.length === 0;
    this.element.classList.toggle("is-stale", Boolean(problem));
    this.element.classList.toggle("has-alarm", this.alarms.length > 0);
    patchChildren(this.values, [
      ...values.map(value => this.renderValue(value)),
      ...(isBlank ? [el("p", {}, isLoading ? "Loading…" : "No value")] : []),
      el("div", { class: "trouble" }, ...renderTrouble(this.alarms, isSilent)),
      el("small", {}, problem),
    ]);
    this.onRender();
  }

  renderValue({ name, value, unit, time, series }) {
    const timestamp = termToTimestamp(time);
    return el(
      "p",
      { class: this.isOutdated({ series, time }) && "is-stale" },
      el(
        "span",
        {},
        el("strong", {}, this.decimals.format(name, value)),
        ` ${decideFormat({}, termText(unit)).unit} `,
        name && el("small", {}, name),
      ),
      timestamp !== null && renderAge(timestamp),
    );
  }

  destroy() {
    for (const results of [this.properties, ...this.readings.values()]) results.stop();
    this.element.remove();
  }
}
