// The present values of the sensors that belong to a resource, such as a room. Each sensor shows what its own page shows
// first: its value, or else its latest readings.

import { OPEN_ALARMS_QUERY } from "../alarms/alarm_query.js";
import { fetchHistories } from "../api/histories.js";
import { hasAlarms } from "../api/settings.js";
import { patchChildren } from "../charts/patch.js";
import { renderTrouble } from "../devices/device_rows.js";
import { INPUT_READING_LINK, findBase, findMaxReadingAge } from "../devices/reading_vocabulary.js";
import { renderResourceLink } from "../rdf/term_view.js";
import { UNIT_PROPERTY } from "../rdf/units.js";
import { QueryResults } from "../results/query_results.js";
import { RecoveringResults } from "../results/recovering_results.js";
import { arrangeChildren, el, setText } from "../ui/dom.js";
import { renderAge } from "../ui/relative_time.js";
import { inAnyGraph } from "./dataset_statistics.js";
import { discoverSensors, isValueProperty } from "./sensor_discovery.js";
import { SensorReadings } from "./sensor_readings.js";

const MAX_SENSORS = 24;
const MAX_EMPTY_CARDS = 3; // more sensors without a value are only counted
const MAX_VALUES_PER_SENSOR = 3;
// A sensor that is added to a room's zone does not change the room, so no subscription reports it.
const SEARCH_INTERVAL_MS = 30_000;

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
      if (sensors.length > 0) this.histories = await fetchHistories(signal).catch(() => []);
      signal.throwIfAborted();
      this.show(sensors.slice(0, MAX_SENSORS));
      setText(this.note, sensors.length > MAX_SENSORS ? `Only the first ${MAX_SENSORS} are shown.` : "");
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
    // The descriptions of the histories say when a reading is outdated.
    for (const [iri, card] of this.cardsByIri)
      Object.assign(card, { alarms: alarmsByIri.get(iri) ?? [], histories: this.histories }).render();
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
    Object.assign(this, { onRender, alarms: [], histories: [] });
    this.readings = new SensorReadings(iri, () => this.render(), MAX_VALUES_PER_SENSOR);
    this.values = el("div");
    this.element = el(
      "li",
      { class: "card" },
      renderResourceLink(iri),
      this.values,
      holder && el("small", {}, "via ", renderResourceLink(holder)),
    );
    this.properties = new QueryResults();
    for (const type of ["rows", "state"]) this.properties.addEventListener(type, () => this.render());
    const sparql = `SELECT DISTINCT ?property ?value { ${inAnyGraph(`<${iri}> ?property ?value`)}
      FILTER(isLiteral(?value) || REGEX(STR(?property), "${UNIT_PROPERTY.source}", "i")) }`;
    this.properties.run(sparql, { isLive: true });
  }

  /** Return whether a value is an input's reading that no longer holds. Other values may be meant to last. */
  isOutdated({ series, timestamp }) {
    if (!INPUT_READING_LINK.test(series?.link.property)) return false;
    return Date.now() - timestamp > findMaxReadingAge(findBase(series.link.property), this.histories);
  }

  /** Return the results of `listPresentValues` to show. Other numbers only stand in for a sensor's values. */
  listValues() {
    const allValues = this.readings.describe(this.properties.rows()).values;
    const values = allValues.filter(({ series, property }) => series || isValueProperty(property));
    if (values.length === 0) return this.readings.isLoading ? [] : allValues;
    const [first] = values;
    return values.length === 1 && (first.series || first.isMain) ? [{ ...first, name: "" }] : values;
  }

  render() {
    const problem = this.properties.problem || this.readings.problem;
    const values = this.listValues().slice(0, MAX_VALUES_PER_SENSOR);
    const isSilent = values.length > 0 && values.every(value => this.isOutdated(value));
    const isLoading = this.readings.isLoading || !this.properties.hasResults;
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

  renderValue({ name, text, unitText, timestamp, series }) {
    return el(
      "p",
      { class: this.isOutdated({ series, timestamp }) && "is-stale" },
      el("span", {}, el("strong", {}, text), ` ${unitText} `, name && el("small", {}, name)),
      timestamp !== null && renderAge(timestamp),
    );
  }

  destroy() {
    this.properties.stop();
    this.readings.stop();
    this.element.remove();
  }
}
