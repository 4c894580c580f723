// The present values of a sensor: its own, and the latest reading of each of its series.

import { patchChildren } from "../charts/patch.js";
import { queryParameters } from "../query/query_route.js";
import { termText } from "../rdf/term_view.js";
import { termToNumber } from "../rdf/terms.js";
import { el } from "../ui/dom.js";
import { icon, iconButton } from "../ui/icons.js";
import { routeHref } from "../ui/router.js";
import { buildLatestReadingQuery, buildValueQuery } from "./resource_queries.js";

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

  /** Show the values of a SensorReadings, given the resource's properties and the IRIs of its quantities in alarm. */
  show(rows, values, alarmProperties) {
    Object.assign(this, { rows, alarmProperties });
    this.element.hidden = values.length === 0;
    patchChildren(
      this.element,
      values.map(value => this.renderCard({ ...value, name: value.name || "Latest reading" })),
    );
  }

  renderCard({ name, value, text, unit, unitText, time, series, property }) {
    const title = `${this.getName()}: ${name}`;
    const sparql = series ? buildLatestReadingQuery(title, series) : buildValueQuery(title, this.iri, property, unit);
    const isNumber = termToNumber(value) !== null;
    const href = routeHref("query", queryParameters({ sparql, isLive: true, view: isNumber ? "number" : "table" }));
    const attributes = { class: "quiet needs-update", "data-property": property }; // the list handles the click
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
        el("strong", { class: isNumber ? "" : "is-text" }, text),
        ` ${unitText} `,
        hasAlarm && el("span", { class: "badge error" }, "Alarm"),
        el("small", {}, termText(time)),
      ),
    );
  }
}
