// The present values of the sensors that belong to a resource, such as a room. Each sensor shows what its own page shows
// first: its value, or else its latest readings.

import { OPEN_ALARMS_QUERY } from "../alarms/alarm_query.js";
import { fetchHistories } from "../api/histories.js";
import { hasAlarms } from "../api/settings.js";
import { patchChildren } from "../charts/patch.js";
import { renderTrouble } from "../devices/device_rows.js";
import { INPUT_READING_LINK, findBase, findMaxReadingAge, isDiagnostic } from "../devices/reading_vocabulary.js";
import { requestLabel } from "../rdf/labels.js";
import { readableName } from "../rdf/query_writer.js";
import { renderResourceLink, termText } from "../rdf/term_view.js";
import { termToTimestamp } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { RecoveringResults } from "../results/recovering_results.js";
import { arrangeChildren, el, setText } from "../ui/dom.js";
import { renderAge } from "../ui/relative_time.js";
import { inAnyGraph } from "./dataset_statistics.js";
import { buildSeriesQuery, fetchLinks } from "./resource_queries.js";
import { findOwnUnit, findOwnValues } from "./resource_values.js";
import { discoverSensors, isValueProperty } from "./sensor_discovery.js";
import { UNIT_PROPERTY, describeSeries, discoverSeries } from "./series_discovery.js";
import { SteadyDecimals } from "./steady_decimals.js";

const MAX_SENSORS = 24;
const MAX_EMPTY_CARDS = 3; // more sensors without a value are only counted
const MAX_VALUES_PER_SENSOR = 3;
// A sensor that is added to a room's zone does not change the room, so no subscription reports it.
const SEARCH_INTERVAL_MS = 30_000;

const isDiagnosticSeries = ({ dimensions }) => dimensions.some(({ term }) => isDiagnostic(term?.value));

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

  /** Find the sensors behind some results of `fetchLinks`, now and at intervals, and subscribe to their values. */
  async search(links) {
    this.stopSearch();
    const { signal } = (this.controller = new AbortController());
    try {
      const sensors = await discoverSensors(this.iri, links, new Set(this.cardsByIri.keys()), signal);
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
    if (links.length > 0 && !signal.aborted) this.scheduleSearch(links);
  }

  scheduleSearch(links) {
    this.timer = setTimeout(
      () => (document.hidden ? this.scheduleSearch(links) : this.search(links)),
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
    this.readings = []; // a QueryResults for each series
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

  /** Subscribe to the latest readings of a sensor without a value of its own, unless that has been done. */
  async inspect({ hasValue, hasReadings }, signal) {
    const hasNews = this.series === null || (hasReadings && !this.hadReadings);
    if (hasValue || !hasNews) return;
    const links = await Promise.all([true, false].map(isIncoming => fetchLinks(this.iri, isIncoming, signal)));
    const allSeries = await discoverSeries(
      links.flat().filter(({ leadsToNodes }) => leadsToNodes),
      true,
      signal,
    );
    signal.throwIfAborted();
    this.hadReadings = hasReadings;
    this.series = allSeries
      .toSorted((a, b) => isDiagnosticSeries(a) - isDiagnosticSeries(b))
      .slice(0, MAX_VALUES_PER_SENSOR);
    for (const results of this.readings) results.stop();
    this.readings = this.series.map(series => this.subscribe(buildSeriesQuery("Latest reading", series, { limit: 1 })));
    for (const { term } of this.series.flatMap(({ dimensions }) => dimensions))
      if (term?.type === "uri") requestLabel(term.value, () => this.render());
    this.render();
  }

  /** Show the rows of the sensor's open alarms. The descriptions of the histories say when a reading is outdated. */
  markTrouble(alarms, histories) {
    Object.assign(this, { alarms, histories });
    this.render();
  }

  /** Return whether a value is an input's reading that no longer holds. Other values may be meant to last. */
  isOutdated({ link, time }) {
    if (!INPUT_READING_LINK.test(link?.property)) return false;
    return Date.now() - termToTimestamp(time) > findMaxReadingAge(findBase(link.property), this.histories);
  }

  /** Return a { name, value, unit, time } for each value to show. A reading also has the `link` of its series. */
  listValues() {
    const rows = this.properties.rows();
    const unit = findOwnUnit(rows);
    const ownValues = findOwnValues(rows);
    const mainValues = rows
      .filter(({ property, value }) => value.type === "literal" && isValueProperty(property.value))
      .map(({ property, value }) => ({ name: readableName(property.value), value, unit, time: ownValues[0]?.time }));
    const readings = describeSeries(this.series ?? [], unit)
      .map((series, index) => ({ ...series, ...this.readings[index]?.rows()[0] }))
      .filter(({ value }) => value);
    const values = [mainValues, readings].find(list => list.length > 0);
    if (!values) return ownValues;
    return values.length === 1 ? [{ ...values[0], name: "" }] : values;
  }

  render() {
    if (!this.properties) return;
    const subscriptions = [this.properties, ...this.readings];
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

  renderValue({ name, value, unit, time, link }) {
    const timestamp = termToTimestamp(time);
    return el(
      "p",
      { class: this.isOutdated({ link, time }) && "is-stale" },
      el(
        "span",
        {},
        el("strong", {}, this.decimals.format(name, value)),
        ` ${termText(unit)} `,
        name && el("small", {}, name),
      ),
      timestamp !== null && renderAge(timestamp),
    );
  }

  destroy() {
    for (const results of [this.properties, ...this.readings]) results.stop();
    this.element.remove();
  }
}
