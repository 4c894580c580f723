// Extraction of time series from result rows.
//
// One variable gives the time, and each numeric variable gives values. Variables whose values repeat, such as a
// sensor's IRI, group the rows into series. If no variable repeats, the points are unrelated and form a scatter plot.
// The roles of the variables are inferred again as more rows arrive.

import { isCoordinateVariable } from "./coordinates.js";
import { formatTerm, termToNumber, termToTimestamp } from "../rdf/terms.js";

const MAX_POINTS = 200_000;

/** Accumulator that turns result rows into the series of a chart. */
export class SeriesBuilder {
  /** With `isLive`, a row without a time is plotted at the time of its arrival. */
  constructor(isLive = false, formatLabel = formatTerm) {
    this.isLive = isLive;
    this.formatLabel = formatLabel;
    this.rows = []; // [row, time of arrival]
    this.rowCountAtInference = 0;
    this.roles = null;
    this.labelsByIri = new Map();
    this.pointsBySeries = new Map(); // name -> [[timestamp, value, label], ...]
    this.droppedPoints = 0;
  }

  addRows(variables, rows, receivedAt = null) {
    for (const row of rows) this.rows.push([row, receivedAt]);
    if (this.rows.length > MAX_POINTS) {
      this.droppedPoints += this.rows.splice(0, this.rows.length - MAX_POINTS * 0.9).length;
      this.rowCountAtInference = 0;
    }
    const changesConstant = row => this.roles?.constants.some(([name, value]) => row[name]?.value !== value);
    if (this.rows.length >= 2 * this.rowCountAtInference || this.rows.length < 200 || rows.some(changesConstant)) {
      this.rebuild(variables);
    } else {
      for (const row of rows) this.addPoints(row, receivedAt);
    }
  }

  /** Infer the roles of the variables from all rows, and regroup all points. */
  rebuild(variables) {
    this.rowCountAtInference = this.rows.length;
    this.roles = inferRoles(variables, this.rows.map(([row]) => row), this.isLive);
    this.pointsBySeries.clear();
    for (const [row, receivedAt] of this.rows) this.addPoints(row, receivedAt);
  }

  addPoints(row, receivedAt) {
    if (this.roles === null) return;
    const { timeVariable, valueVariables, groupVariables, labelVariables } = this.roles;
    const time = termToTimestamp(row[timeVariable]) ?? receivedAt;
    if (time === null) return;
    for (const variable of valueVariables) {
      const value = termToNumber(row[variable]);
      if (value === null) continue;
      const seriesName = [
        ...groupVariables.map(name => this.cachedLabel(row[name])),
        (valueVariables.length > 1 || !groupVariables.length) && variable,
      ].filter(Boolean).join(" ");
      const point = [time, value, groupVariables.length ? "" : labelVariables.map(name => this.formatLabel(row[name])).join(" ")];
      const points = this.pointsBySeries.get(seriesName);
      if (points) points.push(point);
      else this.pointsBySeries.set(seriesName, [point]);
    }
  }

  /** Format a term, with a cache for IRIs because every row of a series repeats them. */
  cachedLabel(term) {
    if (term?.type !== "uri") return this.formatLabel(term);
    if (!this.labelsByIri.has(term.value)) this.labelsByIri.set(term.value, this.formatLabel(term));
    return this.labelsByIri.get(term.value);
  }

  /** Whether the points belong to different resources, and must not be joined by a line. */
  get isScatter() {
    return this.roles !== null && this.roles.groupVariables.length === 0 && this.roles.labelVariables.length > 0;
  }

  /** Return the series in a stable order, because a series' position determines its color. */
  sortedSeries() {
    const hasSingleArrivalTime = this.roles?.timeVariable === null && this.rows[0][1] === this.rows.at(-1)[1];
    if (hasSingleArrivalTime) return new Map();
    if (!this.roles?.groupVariables.length) return this.pointsBySeries;
    return new Map([...this.pointsBySeries].sort(([a], [b]) => (a < b ? -1 : 1)));
  }
}

/** Decide which variables give the time, the values and the series. Return null if the rows cannot be plotted. */
function inferRoles(variables, rows, isLive = false) {
  const mostlyConverts = (name, convert) => {
    const boundRows = rows.filter(row => row[name]);
    return boundRows.length > 0 && 2 * boundRows.filter(row => convert(row[name]) !== null).length > boundRows.length;
  };
  const timeVariable = variables.find(name => mostlyConverts(name, termToTimestamp)) ?? null;
  const candidates = variables.filter(name => name !== timeVariable && !isCoordinateVariable(name));
  const valueVariables = candidates.filter(name => mostlyConverts(name, termToNumber));
  if (valueVariables.length === 0 || (timeVariable === null && !isLive)) return null;
  const labelVariables = candidates.filter(name => !valueVariables.includes(name));
  const distinctCounts = new Map(labelVariables.map(name => [name, new Set(rows.map(row => row[name]?.value)).size]));
  const repeating = labelVariables.filter(name => 2 * distinctCounts.get(name) <= rows.length);
  // A variable with the same value in all rows names the series only if no other variable does.
  const varying = repeating.filter(name => distinctCounts.get(name) > 1);
  const constants = varying.length
    ? repeating.filter(name => !varying.includes(name)).map(name => [name, rows[0][name]?.value]) : [];
  const groupVariables = varying.length ? varying : repeating.slice(0, 1);
  return { timeVariable, valueVariables, labelVariables, groupVariables, constants };
}
