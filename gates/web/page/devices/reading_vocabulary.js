// The vocabulary in which inputs store readings: `?device ex:reading [ ex:property … ; ex:value … ; ex:time … ]`, with an
// optional ex:unit. The namespace ex: is an input's *base*, so a dataset can have several.

import { findSilenceLimit } from "../history/recency.js";

export const INPUT_READING_LINK = /[#/:]reading$/;
// These say how a device is doing, and not what it is there to measure.
const DIAGNOSTIC_QUANTITY = /[#/:](battery\w*|link_?quality|lqi|rssi|signal|snr|uptime)$/i;

/** Return the base of a term of the vocabulary, or of a quantity. */
export const findBase = iri => iri.replace(/[^#/:]*$/, "");

export const isDiagnostic = iri => DIAGNOSTIC_QUANTITY.test(iri);

/** Return the position of the quantity in the key of a history, or -1 if the key has none. */
export const findQuantityIndex = ({ key }) => (key.length > 1 ? key.indexOf("property") : -1);

/** Return the age in milliseconds from which a reading counts as outdated, given the descriptions of all histories. */
export function findMaxReadingAge(base, histories) {
  const ownHistories = histories.filter(({ query, time }) => time && query.includes(`<${base}reading>`));
  return Math.max(...(ownHistories.length > 0 ? ownHistories : [{ time: true }]).map(item => findSilenceLimit(item)));
}
