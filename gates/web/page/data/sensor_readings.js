// The live series of a resource, and the latest reading of each. The pages of a sensor and of its room both show these.
//
// Each step subscribes to what the one before has found: the links that lead to readings, the series behind each link,
// and the latest reading of each series. So a new unit, quantity or vocabulary appears with its first reading.

import { isDiagnostic } from "../devices/reading_vocabulary.js";
import { cachedLabel, requestLabel } from "../rdf/labels.js";
import { termText } from "../rdf/term_view.js";
import { termToNumber, termToTimestamp } from "../rdf/terms.js";
import { QueryResults } from "../results/query_results.js";
import { throttle } from "../ui/batching.js";
import { limitText } from "../ui/format.js";
import { findOwnUnit, listPresentValues } from "./present_values.js";
import { buildSeriesQuery } from "./resource_queries.js";
import { MAX_SERIES, describeSeries, discoverSeries } from "./series_discovery.js";

const UPDATE_INTERVAL_MS = 100;
const MAX_PADDED_DECIMALS = 3;

/** Subscriptions to the readings of one resource. They end with `stop()`. */
export class SensorReadings {
  /** @param maxSubjects The number of quantities whose readings are needed. Diagnostic ones come last. */
  constructor(iri, onChange, maxSubjects = MAX_SERIES) {
    Object.assign(this, { iri, onChange, maxSubjects, series: [], latestByKey: new Map(), isLoading: true });
    this.resultsByQuery = new Map();
    this.decimalsByName = new Map();
    this.scheduleUpdate = throttle(() => this.isStopped || this.update(), UPDATE_INTERVAL_MS);
    this.scheduleUpdate();
  }

  /** Subscribe to the queries that the present rows call for, and end the other subscriptions. */
  update() {
    const unusedQueries = new Set(this.resultsByQuery.keys());
    const follow = sparql => {
      if (!unusedQueries.delete(sparql) && !this.resultsByQuery.has(sparql)) this.subscribe(sparql);
      return this.resultsByQuery.get(sparql).rows();
    };
    this.series = discoverSeries(this.iri, follow).sort(
      (a, b) => isDiagnostic(a.quantity?.value) - isDiagnostic(b.quantity?.value),
    );
    const subjects = Map.groupBy(describeSeries(this.series.slice(0, MAX_SERIES)), ({ subject }) => subject);
    this.latestByKey.clear();
    for (const series of [...subjects.values()].slice(0, this.maxSubjects).flat()) {
      this.latestByKey.set(series.key, follow(buildSeriesQuery("Latest reading", series, { limit: 1 }))[0]);
      for (const { term } of series.dimensions)
        if (term?.type === "uri" && cachedLabel(term.value) === null) requestLabel(term.value, this.scheduleUpdate);
    }
    for (const sparql of unusedQueries) {
      this.resultsByQuery.get(sparql).stop();
      this.resultsByQuery.delete(sparql);
    }
    const allResults = [...this.resultsByQuery.values()];
    this.isLoading = allResults.some(({ hasResults, error }) => !hasResults && !error);
    this.problem = allResults.find(({ problem }) => problem)?.problem;
    this.onChange();
  }

  subscribe(sparql) {
    const results = new QueryResults();
    for (const type of ["rows", "state"]) results.addEventListener(type, this.scheduleUpdate);
    results.run(sparql, { isLive: true });
    this.resultsByQuery.set(sparql, results);
  }

  /** Return the results of `describeSeries` as `allSeries`, and of `listPresentValues` as `values`, with their texts. */
  describe(propertyRows) {
    const allSeries = describeSeries(this.series.slice(0, MAX_SERIES), findOwnUnit(propertyRows));
    const readings = allSeries.flatMap(series => {
      const { value, time } = this.latestByKey.get(series.key) ?? {};
      const { name, unit } = series;
      return value ? { series, name, unit, value, time, timestamp: termToTimestamp(time) } : [];
    });
    const values = listPresentValues(propertyRows, readings);
    for (const item of values)
      Object.assign(item, { text: this.formatValue(item), unitText: limitText(termText(item.unit)) });
    return { allSeries, values };
  }

  /** Pad a number to the most decimal places that it has had. The broker drops zeros, so 20 would follow 19.9. */
  formatValue({ name, property = name, value }) {
    const text = limitText(termText(value));
    if (termToNumber(value) === null || /[e≈]/i.test(text)) return text;
    const [whole, fraction = ""] = text.split(".");
    const decimals = Math.min(Math.max(fraction.length, this.decimalsByName.get(property) ?? 0), MAX_PADDED_DECIMALS);
    this.decimalsByName.set(property, decimals);
    return decimals === 0 ? text : `${whole}.${fraction.padEnd(decimals, "0")}`;
  }

  stop() {
    this.isStopped = true;
    for (const results of this.resultsByQuery.values()) results.stop();
  }
}
