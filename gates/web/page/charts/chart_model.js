// Derives a chart from result rows. Nothing here depends on earlier rows or on the page.
//
// The key columns together identify the thing that a row measures. Things with one row each give bars, and things with
// several times each give lines. Each value column and each unit gets its own panel, so that they never share an axis.
//
// The hard case is a key that differs in every row. It may be the thing (?sensor next to a repeating ?floor) or the ID
// of a record (?observation next to a repeating ?sensor). Both tables have the same shape, so names must decide. If the
// names do not, the chart has bars or unconnected points, because only a line claims that its points belong together.
//
// Years are times too. Counts get columns or interrupted lines, so as not to bridge the periods that have no row.

import { shortName, termText } from "../rdf/term_view.js";
import { rowKey, termToNumber, termToTimestamp } from "../rdf/terms.js";
import { ColumnFormat } from "./column_format.js";
import { COUNT_WORDS, classifyColumns, countDistinct, lastWord } from "./columns.js";
import { findGaps, findPeriod, hasWholeNumbers, isCountVariable } from "./counts.js";
import { findLineGaps } from "./line_gaps.js";
import { findYearVariable, isRanking, readYear } from "./years.js";

export const CHART_TYPES = [
  ["bar", "Bars"],
  ["line", "Lines"],
  ["point", "Points"],
];
const MAX_PANELS = 8;
const MAX_BARS = 300; // in each panel
const MAX_SERIES = 50; // in each panel
const MAX_COLUMN_SERIES = 3; // more columns side by side are too thin to tell apart
const MIN_TIMES_PER_THING = 1.5; // on average, for a history
const MIN_DISTINCT_TIME_SHARE = 0.9; // a series with more repeated times mixes several sources
const MIN_LOG_INTERVAL_MS = 60_000;
const THING_WORDS =
  /^(sensor|device|meter|point|station|probe|logger|room|zone|floor|building|site|place|city|equipment|machine|vehicle)$/;
const PART_OF_YEAR_WORDS = /^(quarter|month|week|day)$/;
const QUANTITY_WORDS = /^(property|quantity)$/;
const RECORD_WORDS = /^(obs|observation|reading|measurement|sample|event|record|row)s?$/;

const PLOT_TIME = Symbol("plot time"); // cached in a term, because live results are drawn again with mostly the same terms

/**
 * Plan the chart for some rows.
 *
 * @param options The user's choices of `type`, `value` and `series`. Choices that do not apply are ignored.
 * @param sparql The query, which helps to recognize years.
 * @returns `panels`, each { id, variable, column, scale, items }, where `column` is a ColumnFormat, `scale` a result of
 *   its `findScale`, and an item is a bar { row, value, exactValue } or a series { id, row, latestRow, points };
 *   the `type`, `columns` and `keys` in use; `itemCount`, which includes items beyond the limits;
 *   `incompleteRowCount`, the number of rows that lack a number or a time; `hasTime`, whether a time axis is possible;
 *   and `hasYears`, whether the times of the points are years instead of milliseconds. A panel of counts also has
 *   their `period`. A series has a point with the value null wherever its line must be interrupted.
 */
export function planChart(variables, rows, options = {}, sparql = "", textOf = termText) {
  const { type, keys, columns, hasTime, hasYears } = chooseLayout(variables, rows, options, sparql);
  const readTime = hasYears ? readYear : readPlotTime;
  const values = columns.numbers.includes(options.value)
    ? [options.value]
    : columns.values.filter(name => name !== options.series);
  if (!values.length) values.push(...columns.values);
  const plottableRows = rows.filter(
    row =>
      values.some(name => termToNumber(row[name]) !== null) && (type === "bar" || readTime(row[columns.time]) !== null),
  );
  const panels = values.flatMap(variable => {
    // The options and the rows' limits are for the first column that is drawn.
    const column =
      variable === values[0]
        ? new ColumnFormat(options, variable, columns, rows, textOf)
        : new ColumnFormat({}, variable, { ...columns, limits: [] }, rows, textOf);
    const numericRows =
      values.length === 1 ? plottableRows : plottableRows.filter(row => termToNumber(row[variable]) !== null);
    const groups = [...Map.groupBy(numericRows, column.findScale)].sort(([a], [b]) => (a < b ? -1 : 1));
    return groups.map(([scale, unitRows]) => ({
      id: `${variable} ${scale}`,
      variable,
      column,
      scale,
      items:
        type === "bar"
          ? unitRows.map(row => ({ row, value: termToNumber(row[variable]), exactValue: row[variable].value }))
          : buildSeries(unitRows, keys, row => readTime(row[columns.time]), variable),
    }));
  });
  const mayGuess = options.type !== "line";
  // Whole numbers by year are treated as counts, unless the user has asked for lines.
  const holdsCounts = ({ variable, items }) =>
    items.every(hasWholeNumbers) && ((hasYears && mayGuess) || isCountVariable(variable, sparql));
  const countPanels = type === "line" ? panels.filter(holdsCounts) : [];
  for (const panel of countPanels) panel.period = findPeriod(panel.items, hasYears);
  const hasColumns = type === "line" && mayGuess && suitsColumns(panels, hasYears);
  if (type === "line" && !hasColumns) for (const panel of panels) interruptLines(panel, hasYears);
  return {
    type: hasColumns ? "column" : type,
    hasTime,
    hasYears,
    columns,
    keys,
    panels: panels
      .slice(0, MAX_PANELS)
      .map(panel => ({ ...panel, items: panel.items.slice(0, type === "bar" ? MAX_BARS : MAX_SERIES) })),
    itemCount: panels.reduce((sum, { items }) => sum + items.length, 0),
    incompleteRowCount: rows.length - plottableRows.length,
  };
}

/** Return whether a panel has readings of several quantities, without a unit that shows them to be comparable. */
export function mixesQuantities({ scale, variable, items }, { keys }) {
  if (scale || COUNT_WORDS.test(lastWord(variable))) return false;
  const rows = items.map(({ row }) => row);
  return keys.some(name => QUANTITY_WORDS.test(lastWord(name)) && countDistinct(rows, [name]) > 1);
}

/**
 * Return whether columns suit the panels better than lines. Every panel must have only a few series, all of counts.
 * In addition, either some series has an empty period, or every panel has a single series by year.
 */
function suitsColumns(panels, hasYears) {
  if (!panels.every(({ period, items }) => period && items.length <= MAX_COLUMN_SERIES)) return false;
  if (hasYears && panels.every(({ items }) => items.length === 1)) return true;
  return panels.some(({ period, items }) => items.some(series => findGaps(series, period).length > 0));
}

/** Add a gap for each empty period of counts, and for each pause in readings. Figures by year are not readings. */
function interruptLines({ period, items }, hasYears) {
  if (hasYears && !period) return;
  const listReadings = ({ points }) => points.map(([time]) => ({ time })).sort((a, b) => a.time - b.time);
  for (const series of items)
    series.points = series.points.concat(period ? findGaps(series, period) : findLineGaps(listReadings(series)));
}

/** Return { type, keys, columns, hasTime, hasYears }. Years become the time axis if the rows have no finer time. */
function chooseLayout(variables, rows, options, sparql) {
  const columns = classifyColumns(variables, rows);
  const layOut = (roles, type = options.type) => ({
    ...chooseTypeAndKeys(variables, rows, roles, { ...options, type }),
    columns: roles,
    hasTime: Boolean(roles.time),
    hasYears: false,
  });
  const candidates = columns.time ? [columns.time] : variables;
  const year = findYearVariable(
    candidates.filter(name => name !== options.value && name !== options.series),
    rows,
    sparql,
  );
  const yearColumns = year && classifyColumns(variables, rows, year);
  if (!yearColumns?.values.length) return layOut(columns);
  const prefersBars = isRanking(sparql, year) || yearColumns.keys.some(name => PART_OF_YEAR_WORDS.test(lastWord(name)));
  const layout = layOut(yearColumns, prefersBars && !isChartType(options.type) ? "bar" : options.type);
  if (layout.type !== "bar") return { ...layout, hasYears: true };
  // Years that name bars are keys like any other.
  return { ...layOut(columns, "bar"), hasTime: true };
}

const isChartType = type => CHART_TYPES.some(([id]) => id === type);

/** Return [[key, rows], ...] in an order that does not depend on the order of the rows. */
function groupRows(rows, variables) {
  // Building a key for each of many rows is slow. So split by one variable at a time, where an IRI is its own key.
  const groups = variables.reduce(
    (parents, name) =>
      parents.flatMap(parent => [
        ...Map.groupBy(parent, row => (row[name]?.type === "uri" ? row[name].value : rowKey(row, [name]))).values(),
      ]),
    rows.length ? [rows] : [],
  );
  return groups.map(group => [rowKey(group[0], variables), group]).sort(([a], [b]) => (a < b ? -1 : 1));
}

function buildSeries(rows, keys, timeOf, variable) {
  return groupRows(rows, keys).map(([id, seriesRows]) => ({
    id,
    row: seriesRows[0],
    latestRow: seriesRows.reduce((latest, row) => (timeOf(row) > timeOf(latest) ? row : latest)),
    points: seriesRows.map(row => [timeOf(row), termToNumber(row[variable])]),
  }));
}

/** Return a term's position on the local time axis. A date or time without a zone appears as written, as in the table. */
function readPlotTime(term) {
  return term ? (term[PLOT_TIME] ??= parsePlotTime(term)) : null;
}

function parsePlotTime(term) {
  const timestamp = termToTimestamp(term);
  if (timestamp === null || /(Z|[+-]\d\d:\d\d)$/.test(term.value)) return timestamp;
  return Date.parse(new Date(timestamp).toISOString().slice(0, -1));
}

function chooseTypeAndKeys(variables, rows, columns, options) {
  const chosenKeys = variables.includes(options.series) ? [options.series] : null;
  if (!columns.time) return { type: "bar", keys: chosenKeys ?? columns.keys };
  const { keys, mayMixThings } = chosenKeys ? { keys: chosenKeys, mayMixThings: false } : findThingKeys(rows, columns);
  const type = isChartType(options.type) ? options.type : inferType(rows, columns, keys, mayMixThings);
  return { type, keys: type === "bar" && mayMixThings ? columns.keys : keys };
}

function inferType(rows, { time, units }, keys, mayMixThings) {
  const things = groupRows(rows, [...keys, ...units]);
  const timeCounts = things.map(([, thingRows]) => [
    new Set(thingRows.map(row => row[time]?.value)).size,
    thingRows.length,
  ]);
  if (timeCounts.reduce((sum, [count]) => sum + count, 0) < MIN_TIMES_PER_THING * things.length) return "bar";
  return mayMixThings || timeCounts.some(([count, rowCount]) => count < MIN_DISTINCT_TIME_SHARE * rowCount)
    ? "point"
    : "line";
}

/** Return the keys without the IDs of records, and whether rows with equal keys may still be of different things. */
function findThingKeys(rows, { keys, time, units }) {
  const isThing = name => THING_WORDS.test(lastWord(name));
  const isRecord = name =>
    name === "o" || RECORD_WORDS.test(lastWord(name)) || rows.slice(0, 10).every(row => isRecordIri(row[name]));
  const uniqueKeys = keys.filter(name => hasOneTimePerValue(rows, name, time, units));
  const repeatingKeys = keys.filter(name => !uniqueKeys.includes(name));
  if (!uniqueKeys.length) return { keys, mayMixThings: false };
  if (uniqueKeys.some(isThing))
    return { keys: keys.filter(name => isThing(name) || !isRecord(name)), mayMixThings: false };
  const hasRepeatingSensor = repeatingKeys.some(name => lastWord(name) === "sensor");
  if (uniqueKeys.some(isRecord) || hasRepeatingSensor) {
    const namesSource = name => isThing(name) || rows.some(row => row[name]?.value !== rows[0][name]?.value);
    return { keys: repeatingKeys, mayMixThings: !repeatingKeys.some(namesSource) };
  }
  return resemblesLog(rows, time) ? { keys: repeatingKeys, mayMixThings: true } : { keys, mayMixThings: false };
}

/** Return whether no value of a variable occurs at two times with the same unit. */
function hasOneTimePerValue(rows, name, time, units) {
  const timesByKey = new Map();
  return rows.every(row => {
    if (!row[name]) return true;
    const key = row[name].value + rowKey(row, units);
    if (!timesByKey.has(key)) timesByKey.set(key, row[time]?.value);
    return timesByKey.get(key) === row[time]?.value;
  });
}

function isRecordIri(term) {
  return (
    term?.type === "uri" &&
    shortName(term.value)
      .toLowerCase()
      .split(/[^a-z]+/)
      .some(word => RECORD_WORDS.test(word))
  );
}

/** Return whether most times are far apart, or are too many for bars. Present values have recent, similar times. */
function resemblesLog(rows, time) {
  const times = Float64Array.from(new Set(rows.map(row => readPlotTime(row[time]) ?? 0))).sort();
  const longGaps = times.filter((timestamp, index) => timestamp - times[index - 1] >= MIN_LOG_INTERVAL_MS);
  return times.length > MAX_BARS || 2 * longGaps.length > times.length;
}
