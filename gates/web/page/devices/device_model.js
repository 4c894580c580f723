// Derives the list of devices from the rows of its subscriptions. Nothing here depends on the page.

import { isShapeLiteral } from "../charts/coordinates.js";
import { selectLatest } from "../data/present_values.js";
import { chooseLabel } from "../rdf/labels.js";
import { readableName } from "../rdf/query_writer.js";
import { shortName } from "../rdf/term_view.js";
import { plainValue, termToNumber, termToTimestamp } from "../rdf/terms.js";
import { limitText } from "../ui/format.js";
import { findBase, findMaxReadingAge } from "./reading_vocabulary.js";

const { compare: compareNames } = new Intl.Collator(undefined, { numeric: true });

const groupByIri = (rows, variable) =>
  Map.groupBy(
    rows.filter(row => row[variable].type === "uri"),
    row => row[variable].value,
  );

/** Return the most specific place among the rows of a device's description, as { name, iri }, or null. */
function choosePlace(rows, placeLinks) {
  const placeRows = rows
    .filter(({ place }) => ["uri", "literal"].includes(place?.type) && !isShapeLiteral(place))
    .sort((a, b) => a.rank.value - b.rank.value || compareNames(a.place.value, b.place.value));
  if (placeRows.length === 0) return null;
  const [{ place, rank }] = placeRows;
  if (place.type === "uri") {
    const labels = placeRows.filter(row => row.place.value === place.value).map(row => row.placeLabel);
    return { name: chooseLabel(labels) ?? shortName(place.value), iri: place.value };
  }
  // A number alone does not say whether it is that of a room or of a floor.
  const kind = termToNumber(place) === null ? "" : `${readableName(placeLinks[rank.value].iri)} `;
  return { name: limitText(kind + place.value) };
}

/**
 * Return { iri, id, name, place } for each device, ordered by place and name.
 *
 * A device has readings, or is registered with a sensor's IRI.
 */
export function describeDevices(readingRows, descriptionRows, placeLinks) {
  const rowsByIri = groupByIri(descriptionRows, "device");
  const registeredRows = descriptionRows.filter(({ register }) => register);
  return [...groupByIri([...readingRows, ...registeredRows], "device").keys()]
    .map(iri => {
      const rows = rowsByIri.get(iri) ?? [];
      const id = shortName(iri);
      return { iri, id, name: chooseLabel(rows.map(({ label }) => label)) ?? id, place: choosePlace(rows, placeLinks) };
    })
    .sort(
      (a, b) =>
        !a.place - !b.place ||
        compareNames(a.place?.name, b.place?.name) ||
        compareNames(a.name, b.name) ||
        compareNames(a.iri, b.iri),
    );
}

const readingsByRow = new WeakMap(); // most rows outlast many updates of the list, and parsing their times is slow

function toReading(row) {
  if (!readingsByRow.has(row)) {
    const iri = plainValue(row.property);
    readingsByRow.set(row, {
      ...row,
      timestamp: termToTimestamp(row.time),
      base: findBase(iri),
      quantity: shortName(iri),
    });
  }
  return readingsByRow.get(row);
}

/**
 * Give some results of `describeDevices` their `readings`, the `timestamp` of the last one or null, their `alarms` and
 * `isSilent`. Return the devices with those in trouble first, and those that have never reported last.
 *
 * A reading `isOutdated` if it no longer holds, and a device is silent if all its readings are outdated.
 */
export function assessDevices(devices, readingRows, alarmRows, histories) {
  const [readingRowsByIri, alarmsByIri] = [groupByIri(readingRows, "device"), groupByIri(alarmRows, "about")];
  const maxAgesByBase = new Map();
  const now = Date.now();
  for (const device of devices) {
    // Another graph can have a copy of a reading, or an older one.
    const readings = (readingRowsByIri.get(device.iri) ?? []).map(toReading);
    device.readings = selectLatest(readings, ({ property }) => property.value);
    device.timestamp = null;
    for (const reading of device.readings) {
      const { base, timestamp } = reading;
      if (!maxAgesByBase.has(base)) maxAgesByBase.set(base, findMaxReadingAge(base, histories));
      reading.isOutdated = timestamp !== null && now - timestamp > maxAgesByBase.get(base);
      if (timestamp !== null) device.timestamp = Math.max(timestamp, device.timestamp ?? timestamp);
    }
    device.alarms = alarmsByIri.get(device.iri) ?? [];
    device.isSilent = device.readings.length > 0 && device.readings.every(({ isOutdated }) => isOutdated);
  }
  return devices.toSorted((a, b) => rankTrouble(a) - rankTrouble(b));
}

function rankTrouble({ alarms, isSilent, readings }) {
  if (alarms.length > 0) return 0;
  if (isSilent) return 1;
  return readings.length > 0 ? 2 : 3;
}
