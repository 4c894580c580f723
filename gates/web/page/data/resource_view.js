// The page of one resource: its properties, references, place and a diagram, and for a sensor also its present values
// and histories. All update live.
//
// The page first inspects the resource with ordinary queries, to choose subscriptions of a bounded size. It inspects the
// resource again when its links change, for example because a sensor has been added.

import { ResourceAlarms } from "../alarms/resource_alarms.js";
import { ConnectionError } from "../api/connection_error.js";
import { requestLabel } from "../rdf/labels.js";
import { isValidIri } from "../rdf/prefixes.js";
import { RDF_TYPE } from "../rdf/query_writer.js";
import { shortName } from "../rdf/term_view.js";
import { createStateBadge } from "../results/results_status.js";
import { throttle } from "../ui/batching.js";
import { copyButton } from "../ui/clipboard.js";
import { emptyState } from "../ui/controls.js";
import { button, el, setText } from "../ui/dom.js";
import { icon, iconButton, labeledButton } from "../ui/icons.js";
import { recordRoute, routeHref } from "../ui/router.js";
import { ResourceValidation } from "../validation/resource_validation.js";
import { LinkedSensors } from "./linked_sensors.js";
import { Neighborhood } from "./neighborhood.js";
import { RecordedHistories } from "./recorded_histories.js";
import { ResourceHistory } from "./resource_history.js";
import { ResourcePlace } from "./resource_place.js";
import { renderClassBadges } from "./resource_search.js";
import { ResourceTriples } from "./resource_triples.js";
import { ResourceValues } from "./resource_values.js";
import { fetchHasObservingParts, fetchHasSensorClass, isSensorClass } from "./sensor_discovery.js";
import { SensorReadings } from "./sensor_readings.js";
import { MAX_SERIES, findShape, isObservedByOthers } from "./series_discovery.js";

// The pause between inspections doubles, because the shape of a busy sensor's data rarely changes.
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [1000, 60_000];
const NO_HISTORY =
  "No history is stored for this sensor. To record its values, add a [history.NAME] to the broker’s settings. " +
  "A chart also appears when it has several SOSA observations, each with a time and a number.";
const HISTORY_OF_PARTS = "These values come from sensors, whose pages have their histories. Properties links to them.";

let showsExactTerms = false; // stays as it is from one resource to the next

const listValues = rows => [...new Set(rows.map(({ value }) => value.value))];

/** Create the link that opens an http or https IRI of another site in a new tab. Return null for any other IRI. */
function createExternalLink(iri) {
  if (!/^https?:\/\//i.test(iri) || !isValidIri(iri) || !URL.canParse(iri)) return null;
  const { href, host, origin } = new URL(iri);
  if (origin === location.origin) return null;
  const description = `Open ${host} in a new tab`;
  return el(
    "a",
    {
      class: "button quiet",
      href,
      target: "_blank",
      rel: "noopener noreferrer",
      title: description,
      "aria-label": description,
    },
    icon("Link"),
    el("span", {}, "Open"),
  );
}

/** Live page of one resource. Its queries and subscriptions end with `destroy()`. */
export class ResourceView {
  /**
   * @param parameters Those of the address: the IRI as `thing`, and the series and the period of each chart.
   * @param onViewInstances Called if the resource is a class, and the user asks for its instances.
   */
  constructor(parameters, onViewInstances) {
    const iri = parameters.get("thing");
    this.parameters = parameters;
    const address = {
      get: name => parameters.get(name),
      set(name, value) {
        parameters.set(name, value);
        recordRoute("data", { parameters }, true);
      },
    };
    this.instancesButton = button("View instances live", () => onViewInstances(), {
      class: "primary",
      hidden: true,
    });
    this.iri = iri;
    this.controller = new AbortController();
    this.pauseMs = MIN_PAUSE_MS;
    this.heading = el("h2", { tabindex: -1 }, shortName(iri) || "Resource");
    this.classes = el("span", { class: "tools" });
    this.problem = el("p", { class: "notice error", role: "alert", hidden: true });
    this.note = el("p", { class: "card muted resource-note", hidden: true });
    this.history = new ResourceHistory(() => this.heading.textContent, address);
    this.wantsObservations = parameters.has("series") || parameters.has("range");
    this.observationsButton = labeledButton(
      "ChartLine",
      "Show the observations in the dataset",
      () => this.showObservations(),
      {
        class: "quiet show-observations",
        hidden: true,
      },
    );
    this.recordedHistories = new RecordedHistories(iri, address, {
      getResourceName: () => this.heading.textContent,
      onChange: () => this.render(),
    });
    this.properties = new ResourceTriples(iri, "Properties", false);
    this.references = new ResourceTriples(iri, "References", true);
    this.exactTermsButton = iconButton("Code", "Show IRIs and datatypes", () => this.setExactTerms(!showsExactTerms));
    this.properties.header.append(this.exactTermsButton);
    this.setExactTerms(showsExactTerms);
    this.values = new ResourceValues(iri, () => this.heading.textContent, this.properties);
    this.sensors = new LinkedSensors(iri);
    this.place = new ResourcePlace(iri);
    this.diagram = new Neighborhood();
    this.alarms = new ResourceAlarms((properties, isFirst) => {
      this.alarmProperties = properties;
      this.render();
      // A later alarm must not replace the chart that the user is reading.
      if (isFirst && properties.length > 0) this.recordedHistories.prefer(properties);
    });
    this.validation = new ResourceValidation(this.properties, this.references);
    this.element = el("article", { class: "view resource-view" }, this.createHeader());
    if (!isValidIri(iri)) {
      this.element.append(
        emptyState(
          "TriangleAlert",
          "This is not an IRI",
          "The link may be incomplete.",
          el("a", { class: "button", href: routeHref("data") }, "Search the data"),
        ),
      );
      return;
    }
    this.element.append(
      this.problem,
      this.alarms.element,
      this.validation.element,
      el(
        "div",
        { class: "resource-overview" },
        el("div", {}, this.values.element, this.sensors.element),
        this.place.element,
      ),
      this.recordedHistories.element,
      this.observationsButton,
      this.history.element,
      this.note,
      this.properties.element,
      this.references.element,
      this.diagram.element,
    );
    this.alarms.subscribe(iri);
    this.validation.subscribe(iri);
    requestLabel(iri, label => setText(this.heading, label), this.heading);
    this.scheduleRender = throttle(() => this.render(), 100);
    this.readings = new SensorReadings(iri, () => this.render());
    for (const { results, inferred } of [this.properties, this.references]) {
      for (const type of ["rows", "rejected"]) inferred.addEventListener(type, () => this.render());
      results.addEventListener("rows", () => this.render());
      results.addEventListener("state", this.scheduleRender);
      results.addEventListener("change", ({ detail: { added, removed, changed } }) => {
        if (added.length || removed.length || changed.some(([, row]) => row.value?.type !== "literal"))
          this.requestInspection();
      });
    }
    this.inspect();
  }

  createHeader() {
    const back = el(
      "a",
      { class: "button quiet", href: routeHref("data"), "aria-label": "All data", title: "All data" },
      icon("ArrowLeft"),
    );
    return el(
      "div",
      { class: "view-header" },
      back,
      this.heading,
      this.classes,
      createStateBadge(this.properties.results),
      this.instancesButton,
      el(
        "div",
        { class: "resource-iri" },
        el("code", { class: "muted" }, this.iri),
        copyButton("Copy", () => this.iri, { class: "quiet", "aria-label": "Copy IRI" }),
        createExternalLink(this.iri),
      ),
    );
  }

  setExactTerms(isOn) {
    showsExactTerms = isOn;
    this.exactTermsButton.setAttribute("aria-pressed", String(isOn));
    for (const triples of [this.properties, this.references]) triples.setExactTerms(isOn);
  }

  requestInspection() {
    if (this.isInspectionBlocked) this.needsInspection = true;
    else this.inspect();
  }

  async inspect() {
    const { signal } = this.controller;
    this.isInspectionBlocked = true;
    this.needsInspection = false;
    this.recordedHistories.search();
    try {
      // The properties do not wait for the references, of which a class can have millions.
      const [outgoing, incoming] = await Promise.all(
        [this.properties, this.references].map(triples => triples.inspect(signal)),
      );
      this.instancesButton.hidden = !incoming.some(({ property }) => property === RDF_TYPE);
      const links = [...incoming, ...outgoing].filter(({ leadsToNodes }) => leadsToNodes);
      const isSensor =
        links.some(link => findShape(link) && !isObservedByOthers({ link })) ||
        (await fetchHasSensorClass(this.iri, signal));
      this.hasObservingParts = await fetchHasObservingParts(this.iri, outgoing, signal);
      signal.throwIfAborted();
      // The neighbors that are the resource's own readings are no sensors.
      const otherLinks = links.filter(link => !findShape(link));
      this.sensors.search(otherLinks, isSensor);
      this.error = "";
    } catch (error) {
      this.error = error.message;
      this.needsInspection ||= error instanceof ConnectionError;
    }
    if (signal.aborted) return;
    this.render();
    this.pauseTimer = setTimeout(() => {
      this.isInspectionBlocked = false;
      if (this.needsInspection) this.inspect();
    }, this.pauseMs);
    this.pauseMs = Math.min(2 * this.pauseMs, MAX_PAUSE_MS);
  }

  render() {
    if (this.controller.signal.aborted) return;
    const { results } = this.properties;
    const problem = this.error || results.problem || this.references.results.problem || this.readings.problem;
    setText(this.problem, problem ?? "");
    this.problem.hidden = !this.problem.textContent;
    if (!results.hasResults || !this.properties.hasMarks) return;
    const rows = results.rows();
    const typeRows = rows.filter(({ property, value }) => property.value === RDF_TYPE && value.type === "uri");
    const classes = listValues(typeRows);
    const inferredTypeRows = new Set(typeRows.filter(row => this.properties.isInferred(row)));
    const assertedClasses = listValues(typeRows.filter(row => !inferredTypeRows.has(row)));
    if (assertedClasses.join() !== this.shownClasses)
      this.classes.replaceChildren(...renderClassBadges(assertedClasses));
    this.shownClasses = assertedClasses.join();
    const { allSeries, values } = this.readings.describe(rows);
    const isSensor = classes.some(isSensorClass) || allSeries.length > 0 || this.recordedHistories.seriesCount > 0;
    this.values.show(rows, isSensor ? values : [], this.alarmProperties ?? []);
    this.place.show(rows);
    this.offerObservations(allSeries.filter(({ count, hasNumbers }) => count > 1 && hasNumbers));
    this.history.setTitle(this.recordedHistories.element.hidden ? "History" : "Observations in the dataset");
    this.diagram.show(
      this.iri,
      rows.filter(row => !inferredTypeRows.has(row)),
      this.references.results.rows(),
    );
    setText(this.note, this.describeHistory(isSensor));
    this.note.hidden = !this.note.textContent;
  }

  /** Draw the series in the dataset. If the histories probably record the same values, wait for a click. */
  offerObservations(allSeries) {
    const { hasSearched, seriesCount } = this.recordedHistories;
    const isFolded = !this.wantsObservations && this.history.element.hidden && seriesCount >= allSeries.length;
    this.observationsButton.hidden = !isFolded || allSeries.length === 0;
    this.history.show(hasSearched && !isFolded ? allSeries : []);
  }

  showObservations() {
    this.wantsObservations = true;
    this.render();
    this.history.heading.focus();
  }

  describeHistory(isSensor) {
    if (this.readings.series.length > MAX_SERIES) return `Only the first ${MAX_SERIES} series are shown.`;
    if (!isSensor || this.error || !this.history.element.hidden || !this.recordedHistories.element.hidden) return "";
    if (this.hasObservingParts) return HISTORY_OF_PARTS;
    const hasSearched = this.hasObservingParts === false && this.recordedHistories.hasSearched;
    return hasSearched && !this.readings.isLoading ? NO_HISTORY : "Looking for history…";
  }

  destroy() {
    this.controller.abort();
    this.alarms.destroy();
    this.validation.destroy();
    clearTimeout(this.pauseTimer);
    this.readings?.stop();
    for (const part of [
      this.place,
      this.sensors,
      this.recordedHistories,
      this.history,
      this.properties,
      this.references,
    ])
      part.destroy();
    this.element.remove();
  }
}
