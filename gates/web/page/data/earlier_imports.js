// The imports that this browser has made, so that a file which is imported again with other answers is not stored twice.
//
// The broker does not know which file a reading came from. So the page remembers the checksum of each file and the
// user's answers. A preview with those answers gives the earlier readings again. Those that the new answers do not give,
// and that the broker still has with the same value, are what the import would leave behind.

import { previewFile, sendUpdate } from "../api/broker.js";
import { loadValue, saveValue } from "../ui/storage.js";
import { countStoredReadings } from "./replaced_readings.js";

const STORAGE_KEY = "imports";
const MAX_ENTRIES = 200;
const READINGS_PER_REQUEST = 1000;
const PREFIXES = "PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX qudt: <http://qudt.org/schema/qudt/>";
// What others have said about an observation stays, as after `triplewire import undo`.
const OBSERVATION = `?o a sosa:Observation ; sosa:madeBySensor ?sensor ; sosa:observedProperty ?property ;
  sosa:resultTime ?time ; sosa:hasSimpleResult ?stored`;
const QUANTITY = "?o sosa:hasResult ?r . ?r a qudt:QuantityValue ; qudt:numericValue ?number ; qudt:unit ?unit";
const IS_OWN_QUANTITY = 'REPLACE(STR(?o), "observation/", "result/") = REPLACE(STR(?r), "observation/", "result/")';

/** The earlier imports of one file, also under another name, or before rows were appended to it. */
export class EarlierImports {
  static async open(file) {
    return new EarlierImports(file, new Uint8Array(await file.arrayBuffer()));
  }

  constructor(file, bytes) {
    this.name = file.name;
    this.bytes = bytes;
    this.previews = new Map(); // an entry as JSON -> its preview
  }

  /**
   * Compare the earlier imports with a preview and its corrections.
   *
   * @returns { groups, sensorNames }. A group, { key, entries, readings, example, count }, has the imports with the same
   *   answers. Its `readings` are the rows of VALUES for those that the preview lacks, and `example` is the IRI of one.
   *   The broker has `count` of them, which is never 0, and null if the user may not read them.
   */
  async compare(preview, corrections, signal) {
    const ownEntries = loadEntries().filter(entry => this.isOfThisFile(entry));
    const groups = [];
    const sensorNames = [];
    for (const [key, entries] of Map.groupBy(ownEntries, entry => JSON.stringify([entry.name, entry.corrections]))) {
      const group = { key, entries, readings: new Set() };
      const isRepeated = key === JSON.stringify([this.name, corrections]);
      for (const entry of entries) {
        const earlier = isRepeated ? preview : await this.loadPreview(entry, signal);
        sensorNames.push(earlier.settings?.sensor_name);
        for (const [observation, value] of Object.entries(earlier.values ?? {})) {
          if (preview.values?.[observation]) continue;
          group.readings.add(`(${observation} ${value})`);
          group.example ??= observation.slice(1, -1);
        }
      }
      const queries = writePatterns([...group.readings]).map(
        pattern => `${PREFIXES} SELECT (COUNT(DISTINCT ?o) AS ?count) { ${pattern} }`,
      );
      group.count = await countStoredReadings(queries, signal);
      if (group.count !== 0) groups.push(group);
    }
    return { groups, sensorNames };
  }

  /** Delete the readings of some groups of a comparison from the broker, except those that its other groups have too. */
  async remove(replacedGroups, { groups }) {
    const keptGroups = groups.filter(group => !replacedGroups.includes(group));
    const isKept = reading => keptGroups.some(({ readings }) => readings.has(reading));
    const readings = replacedGroups.flatMap(group => [...group.readings]).filter(reading => !isKept(reading));
    for (const pattern of writePatterns(readings))
      await sendUpdate(`${PREFIXES} DELETE { ${OBSERVATION} . ${QUANTITY} }
        WHERE { ${pattern} OPTIONAL { ${QUANTITY} FILTER (${IS_OWN_QUANTITY}) } }`);
  }

  /** Remember an import in place of `replacedEntries`. Call this before its first update, which may be its last. */
  remember(corrections, replacedEntries) {
    const entry = { name: this.name, size: this.bytes.length, checksum: computeChecksum(this.bytes), corrections };
    const outdated = [entry, ...replacedEntries];
    const others = loadEntries().filter(other => !outdated.some(each => isSame(each, other)));
    saveValue(STORAGE_KEY, [...others, entry].slice(-MAX_ENTRIES));
  }

  isOfThisFile({ name, size, checksum }) {
    const mayBeStart = size === this.bytes.length || (name === this.name && size < this.bytes.length);
    return mayBeStart && computeChecksum(this.bytes.subarray(0, size)) === checksum;
  }

  async loadPreview(entry, signal) {
    const key = JSON.stringify(entry);
    if (!this.previews.has(key)) {
      const file = new File([this.bytes.subarray(0, entry.size)], entry.name);
      const preview = await previewFile(file, entry.corrections, false, signal).catch(error => {
        if (error.status === 400) return {}; // another release has accepted these answers
        throw error;
      });
      this.previews.set(key, preview);
    }
    return this.previews.get(key);
  }
}

const loadEntries = () => loadValue(STORAGE_KEY) ?? [];
const isSame = (first, second) => JSON.stringify(first) === JSON.stringify(second);

/** Return the FNV-1a hash of some bytes. A page without TLS has no `crypto.subtle`. */
const computeChecksum = bytes => bytes.reduce((hash, byte) => Math.imul(hash ^ byte, 16777619), 2166136261);

/** Write a pattern for each batch of readings, which matches those that are stored with the same value. */
function writePatterns(readings) {
  const patterns = [];
  for (let start = 0; start < readings.length; start += READINGS_PER_REQUEST) {
    const rows = readings.slice(start, start + READINGS_PER_REQUEST).join(" ");
    patterns.push(`VALUES (?o ?value) { ${rows} } ${OBSERVATION} FILTER (sameTerm(?stored, ?value))`);
  }
  return patterns;
}
