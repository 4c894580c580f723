// The live list of the devices that have readings, at the top of the Data view.
//
// An open list costs the broker one joined row for each reading, so it subscribes only while it can be seen. It draws
// at most twice a second, and only the rows in sight.

import { OPEN_ALARMS_QUERY } from "../alarms/alarm_query.js";
import { fetchHistories } from "../api/histories.js";
import { may } from "../api/session.js";
import { hasAlarms } from "../api/settings.js";
import { patchChildren } from "../charts/patch.js";
import { splitWords, writeTextPattern } from "../data/resource_search_patterns.js";
import { shortName } from "../rdf/term_view.js";
import { RecoveringResults } from "../results/recovering_results.js";
import { createStateBadge } from "../results/results_status.js";
import { throttle } from "../ui/batching.js";
import { el, setText } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { Grid } from "../ui/grid.js";
import { Poller } from "../ui/poller.js";
import { assessDevices, describeDevices } from "./device_model.js";
import { MAX_READINGS, buildDescriptionsQuery, buildReadingsQuery, fetchLayout } from "./device_queries.js";
import { COLUMN_TITLES, renderCells } from "./device_rows.js";

const RENDER_INTERVAL_MS = 500;
const MIN_POLL_INTERVAL_MS = 5000;
const POLL_INTERVAL_FACTOR = 50; // times the duration of a poll, which limits the load on the broker
const MAX_TYPED_CHARS = 200;
const ROW_PIXELS = { wide: 36, narrow: 90, compact: 54 }; // must match devices.css
const NARROW_SCREEN = matchMedia("(max-width: 60rem)");
const TOO_LARGE_NOTE = `There are more than ${formatNumber(MAX_READINGS)} readings, so only the devices with open alarms are listed.`;

/** Section with the devices. It is hidden if the user may read no readings. */
export class DeviceList {
  constructor() {
    this.layout = { bases: [], placeLinks: [], isTooLarge: false };
    this.histories = [];
    this.devices = null; // results of `describeDevices`, or null if they must be described again
    this.devicesByIri = new Map();
    this.listedDevices = [];
    this.pollDurationsMs = [0, 0];
    this.poller = new Poller(signal => this.inspect(signal), MIN_POLL_INTERVAL_MS);
    this.scheduleRender = throttle(() => this.render(), RENDER_INTERVAL_MS);
    [this.readings, this.descriptions, this.alarms] = this.subscriptions = Array.from(
      { length: 3 },
      () => new RecoveringResults(),
    );
    this.observeSubscriptions();
    this.createElements();
    document.addEventListener("visibilitychange", () => this.subscribe());
  }

  observeSubscriptions() {
    const describeAgain = () => {
      this.devices = null;
    };
    this.descriptions.addEventListener("rows", describeAgain);
    this.readings.addEventListener("reset", describeAgain);
    this.readings.addEventListener("change", ({ detail: { added, removed, changed } }) => {
      const addedRows = [...added, ...changed.map(([, row]) => row)];
      const iris = new Set(addedRows.map(({ device }) => device.value));
      const mayBeGone = [...removed, ...changed.map(([row]) => row)].some(({ device }) => !iris.has(device.value));
      if (mayBeGone || [...iris].some(iri => !this.devicesByIri.has(iri))) describeAgain();
    });
    for (const results of this.subscriptions)
      for (const type of ["rows", "state"]) results.addEventListener(type, this.scheduleRender);
  }

  createElements() {
    this.grid = new Grid("List of devices", {
      renderCells: () => COLUMN_TITLES.map(() => ""),
      updateCells: (device, cells) =>
        renderCells(device, this.scheduleRender).forEach((nodes, column) => patchChildren(cells[column], nodes)),
    });
    this.grid.setColumns(COLUMN_TITLES);
    NARROW_SCREEN.addEventListener("change", this.scheduleRender);
    const input = () => {
      this.grid.element.scrollTop = 0;
      this.showMatches();
    };
    this.search = el("input", {
      type: "search",
      placeholder: "Search devices",
      "aria-label": "Search devices",
      autocomplete: "off",
      maxlength: MAX_TYPED_CHARS,
      on: { input },
    });
    this.count = el("output");
    this.summary = el("span", { class: "tools device-summary" });
    this.problem = el("p", { class: "notice warning", role: "alert", hidden: true });
    this.note = el("p", { class: "card muted", hidden: true });
    const heading = el("h3", {}, "Devices");
    this.element = el(
      "section",
      { class: "data-stack device-list", "aria-label": "Devices", hidden: true },
      el("div", { class: "tools" }, heading, this.count, createStateBadge(this.readings), this.summary, this.search),
      this.problem,
      this.grid.element,
      this.note,
    );
  }

  /** Look for readings now and at intervals, and keep the list up to date. */
  start() {
    if (this.isStarted || !may("subscribe")) return;
    this.isStarted = true;
    this.poller.start();
    this.subscribe();
  }

  stop() {
    this.isStarted = false;
    this.poller.stop();
    this.subscribe();
  }

  async inspect(signal) {
    const startedAt = performance.now();
    try {
      const layout = await fetchLayout(signal);
      // A client that may not read histories still gets the list.
      const histories = layout.bases.length > 0 ? await fetchHistories(signal).catch(() => []) : [];
      signal.throwIfAborted();
      Object.assign(this, { layout, histories });
      this.subscribe();
    } catch {
      /* if this request fails, so do those of the dataset's overview, which reports the error */
    }
    // One slow poll, as while the page is loading, does not show that polls are costly.
    this.pollDurationsMs = [this.pollDurationsMs[1], performance.now() - startedAt];
    this.poller.intervalMs = Math.max(MIN_POLL_INTERVAL_MS, POLL_INTERVAL_FACTOR * Math.min(...this.pollDurationsMs));
    this.scheduleRender(); // a device falls silent without any notification
  }

  /** Start, replace or end the subscriptions, as the layout and the visibility require. */
  subscribe() {
    const { layout } = this;
    const isWanted = this.isStarted && !document.hidden && layout.bases.length > 0;
    const queries = isWanted
      ? [buildReadingsQuery(layout), buildDescriptionsQuery(layout), hasAlarms && OPEN_ALARMS_QUERY]
      : [];
    for (const [index, results] of this.subscriptions.entries()) {
      if (!queries[index]) results.unfollow();
      else if (queries[index] !== results.followedQuery) results.follow(queries[index]);
    }
  }

  render() {
    const { layout, readings, descriptions } = this;
    const problem = this.subscriptions.find(results => results.problem)?.problem ?? "";
    setText(this.problem, problem);
    this.problem.hidden = !problem;
    const readingRows = readings.rows();
    const isLoaded = this.subscriptions.every(results => results.hasResults || !results.isLive);
    const hasDevices = isLoaded && (readingRows.length > 0 || layout.isTooLarge);
    this.element.hidden = layout.bases.length === 0 || !(hasDevices || problem);
    this.devices ??= this.keepIdentities(describeDevices(readingRows, descriptions.rows(), layout.placeLinks));
    this.listedDevices = assessDevices(this.devices, readingRows, this.alarms.rows(), this.histories);
    const hasPlaces = this.devices.some(({ place }) => place);
    this.element.classList.toggle("lacks-places", !hasPlaces);
    // The second line of a compact row has room for two values, or for one and a place.
    const isCompact = this.devices.every(({ readings }) => readings.length <= (hasPlaces ? 1 : 2));
    this.element.classList.toggle("compact", isCompact);
    const narrowPixels = isCompact ? ROW_PIXELS.compact : ROW_PIXELS.narrow;
    this.grid.setRowHeight(NARROW_SCREEN.matches ? narrowPixels : ROW_PIXELS.wide);
    const alarmCount = this.devices.filter(({ alarms }) => alarms.length > 0).length;
    const silentCount = this.devices.filter(({ isSilent }) => isSilent).length;
    const badges = [
      alarmCount > 0 && el("span", { class: "badge error" }, `${formatNumber(alarmCount)} in alarm`),
      silentCount > 0 && el("span", { class: "badge warning" }, `${formatNumber(silentCount)} silent`),
    ];
    patchChildren(this.summary, badges.filter(Boolean));
    this.showMatches();
  }

  /** Reuse the object of each known device, so that the grid keeps its row, and the row its focus. */
  keepIdentities(devices) {
    const previous = this.devicesByIri;
    this.devicesByIri = new Map(
      devices.map(device => [device.iri, Object.assign(previous.get(device.iri) ?? {}, device)]),
    );
    return [...this.devicesByIri.values()];
  }

  /** Search for a text, unless the field already has it. */
  setSearch(text) {
    if (text === this.search.value) return;
    this.search.value = text.slice(0, MAX_TYPED_CHARS);
    this.scheduleRender();
  }

  showMatches() {
    const patterns = splitWords(this.search.value)
      .filter(Boolean)
      .map(word => new RegExp(writeTextPattern(word), "u"));
    const matches = this.listedDevices.filter(device => patterns.length === 0 || isMatch(device, patterns));
    const total = formatNumber(this.listedDevices.length);
    setText(this.count, patterns.length > 0 ? `${formatNumber(matches.length)} of ${total}` : total);
    const notes = [
      patterns.length > 0 && matches.length === 0 && "No device matches.",
      this.layout.isTooLarge && TOO_LARGE_NOTE,
    ];
    setText(this.note, notes.filter(Boolean).join(" "));
    this.note.hidden = !this.note.textContent;
    this.grid.element.hidden = matches.length === 0;
    this.grid.setRows(matches.length, index => matches[index]);
  }
}

function isMatch({ name, id, place, readings, alarms, isSilent }, patterns) {
  const texts = [name, id, place?.name ?? "", isSilent ? "silent" : ""];
  for (const { quantity, value } of readings) texts.push(quantity, value.datatype ? "" : value.value);
  for (const { rule } of alarms) texts.push("alarm", shortName(rule.value));
  const text = texts.join("\n");
  return patterns.every(pattern => pattern.test(text));
}
