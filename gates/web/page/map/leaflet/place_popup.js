// The popup with the rows of a marker or a shape. It follows those places while their values and positions change.

import { describeLimit, renderName } from "../../charts/drawing_view.js";
import { patchChildren } from "../../charts/patch.js";
import { plainValue } from "../../rdf/terms.js";
import { button, el, pluralize } from "../../ui/dom.js";
import { iconButton } from "../../ui/icons.js";
import { Popup } from "../../vendor/leaflet.js";
import { findBounds, measureBounds } from "../geometry.js";

const MAX_LISTED_PLACES = 200;
const ZOOM_PADDING = [48, 48];
const MARGINS = [8, 36]; // keeps the popup clear of the zoom buttons
const FRAME_HEIGHT = 120; // the margin, the popup's heading and tip, and the marker

export class PlacePopup {
  constructor(map) {
    this.map = map;
    this.heading = el("div", { class: "heading" });
    this.details = el("div", { class: "details", role: "group", "aria-label": "Values", tabindex: 0 });
    this.zoomButton = button("Zoom to fit", () => this.zoomToPlaces(), { class: "quiet" });
    const keydown = event => {
      if (event.key !== "Escape") return;
      event.stopPropagation();
      this.close();
    };
    this.content = el(
      "div",
      { class: "place-popup", role: "dialog", "aria-label": "Details", tabindex: -1, on: { keydown } },
      el(
        "div",
        { class: "title-row" },
        this.heading,
        this.zoomButton,
        iconButton("X", "Close", () => this.close()),
      ),
      this.details,
    );
    this.popup = new Popup({
      closeButton: false,
      offset: [0, -4],
      minWidth: 220,
      maxWidth: 220,
      autoPanPadding: MARGINS,
    });
    this.popup.setContent(this.content);
  }

  get isOpen() {
    return this.popup.isOpen();
  }

  /** Show some of the places that `update` got. Closing the popup returns the focus to `opener`. */
  open(places, position, opener = null) {
    this.opener = opener;
    // Identify rows by their resource, so that the popup follows it. If that is ambiguous, add their position.
    const variable = this.marks.columns.keys.find(name => places.every(({ row }) => row[name]?.type === "uri"));
    const byResource = ({ row }) => plainValue(row[variable]);
    const byPosition = place => `${byResource(place)} ${place.position}`;
    for (const identify of [byResource, byPosition]) {
      const ids = new Set(places.map(identify));
      this.isSelected = place => ids.has(identify(place));
      if (variable && this.allPlaces.filter(this.isSelected).length === places.length) break;
    }
    this.render(places);
    this.details.style.maxHeight = `${Math.max(48, Math.min(200, this.map.getSize().y - FRAME_HEIGHT))}px`;
    this.popup.options.autoPan = true;
    this.popup.setLatLng(position).openOn(this.map);
    this.popup.options.autoPan = false; // live changes must not move the map
    this.content.focus({ preventScroll: true });
  }

  update(allPlaces, marks) {
    Object.assign(this, { allPlaces, marks });
    if (!this.isOpen) return;
    const places = allPlaces.filter(this.isSelected);
    const hasMoved = places.length === 1 && `${places[0].position}` !== `${this.places[0]?.position}`;
    this.render(places);
    if (hasMoved) this.popup.setLatLng(places[0].position.toReversed());
  }

  render(places) {
    this.places = places;
    const { marks } = this;
    this.zoomButton.hidden = places.length < 2 || measureBounds(this.findBounds()) === 0;
    const listedPlaces = places.toSorted((a, b) => !a.limit - !b.limit).slice(0, MAX_LISTED_PLACES);
    const names = marks.name(listedPlaces).map(({ name, iri }) => renderName({ name: name || "Place", iri }));
    const renderValue = ({ row, value, format }) => value !== null && format.render(row[marks.variable].value);
    const renderCell = (place, name) => {
      const term = place.row[name];
      if (name === marks.variable && place.value !== null) return renderValue(place);
      return renderName({ name: marks.textOf(term), iri: term.type === "uri" && term.value });
    };
    const [place] = places;
    const isSingle = places.length === 1;
    const repeatsOtherCell = name =>
      name === marks.column.unitVariable || marks.textOf(place.row[name]) === names[0].textContent;
    const pairs = isSingle
      ? marks.variables
          .filter(name => place.row[name] && !repeatsOtherCell(name))
          .map(name => [renderName({ name }), renderCell(place, name)])
      : listedPlaces.map((listedPlace, index) => [names[index], renderValue(listedPlace)]);
    if (isSingle && pairs.length === 0) pairs.push(["position", place.position.join(", ")]);
    const note = places.length
      ? describeLimit(listedPlaces.length, places.length, "places")
      : "No longer in the results.";
    if (places.length)
      patchChildren(this.heading, [isSingle ? names[0] : el("span", {}, pluralize(places.length, "place"))]);
    patchChildren(this.details, [
      el("dl", {}, ...pairs.flatMap(([term, value]) => [el("dt", {}, term), el("dd", {}, value)])),
      el("div", { class: "muted" }, note),
    ]);
  }

  findBounds() {
    return findBounds(this.places.map(({ position }) => position.toReversed()));
  }

  zoomToPlaces() {
    this.opener = null;
    this.close();
    this.map.fitBounds(this.findBounds(), { padding: ZOOM_PADDING, animate: false });
  }

  close() {
    this.popup.close();
    (this.opener?.isConnected ? this.opener : this.map.getContainer()).focus({ preventScroll: true });
  }
}
