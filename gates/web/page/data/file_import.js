// Reading and uploading of the files that the user drops or selects.

import { selectRows, uploadRdf } from "../api/broker.js";
import { ConnectionError } from "../api/connection_error.js";
import { randomHex } from "../dashboards/random_hex.js";
import { rememberPrefixes } from "../rdf/prefixes.js";
import { pluralize } from "../ui/dom.js";
import { inAnyGraph } from "./dataset_statistics.js";

const MAX_PARSED_BYTES = 5 * 1024 * 1024; // parsing more would freeze the page
const PREFIX_DECLARATIONS = {
  "application/rdf+xml": /xmlns:([\w.-]+)\s*=\s*["']([^"'&]+)["']/g,
  "application/ld+json": /"([\w.-]+)"\s*:\s*"([^"]+[#/:])"/g,
  default: /(?:^|[.>])[ \t]*@?prefix\s+([\w.-]+):\s*<([^>\s]*)(?=>)/gim,
};
const GRAPH_MEDIA_TYPES = {
  ttl: "text/turtle",
  turtle: "text/turtle",
  nt: "application/n-triples",
  n3: "text/n3",
  rdf: "application/rdf+xml",
  owl: "application/rdf+xml",
  xml: "application/rdf+xml",
  jsonld: "application/ld+json",
  json: "application/ld+json",
};
const DATASET_MEDIA_TYPES = { trig: "application/trig", nq: "application/n-quads" };
// A profile has the settings of a protocol, or a section whose first entry has a SPARQL text or its bindings.
const JSAP_MEMBER =
  /"sparql11(?:se)?protocol"\s*:\s*\{|"(?:queries|updates)"\s*:\s*\{\s*"[^"]*"\s*:\s*\{[^{]{0,2000}?"(?:sparql|forcedBindings|graphs)"\s*:/;
const JSON_LD_MEMBER = /"@(?:context|graph)"\s*:|^\s*(?:\[\s*)?\{\s*"@id"\s*:/;
const GEOJSON_TYPE = /"type"\s*:\s*"Feature(?:Collection)?"/;
const OTHER_FILE_KINDS = {
  csv: "table",
  tsv: "table",
  txt: "table",
  dat: "table",
  xlsx: "table",
  xlsm: "table",
  zip: "table",
  jsonl: "table",
  ndjson: "table",
  geojson: "table",
  parquet: "table",
  jsap: "profile",
  ysap: "profile",
  rq: "query",
  sparql: "query",
  ru: "update",
};

const unconfirmedKeys = new Map(); // file -> the idempotency key of its upload

/** Classify a file as "rdf", "table", "profile", "query" or "update". Return null for any other file. */
export async function detectFileKind(file) {
  // Browsers cannot decompress these formats, so they are accepted only for tables, which the broker reads itself.
  const innerName = file.name.replace(/\.(?:bz2|xz)$/i, "");
  const extension = extensionOf(innerName);
  if (innerName !== file.name) return extension === "json" || OTHER_FILE_KINDS[extension] === "table" ? "table" : null;
  if (extension === "json") return classifyJson(await (await readBytes(file, MAX_PARSED_BYTES)).text());
  if (extension in GRAPH_MEDIA_TYPES || extension in DATASET_MEDIA_TYPES) return "rdf";
  return OTHER_FILE_KINDS[extension] ?? null;
}

/** Tell a JSAP profile and JSON-LD from data. The text may be invalid, or only the start of a file. */
function classifyJson(text) {
  if (JSAP_MEMBER.test(text)) return "profile";
  // Some GeoJSON has a context too, but mostly a remote one, which the broker does not fetch.
  return JSON_LD_MEMBER.test(text) && !GEOJSON_TYPE.test(text) ? "rdf" : "table";
}

/** Read a file's bytes until there are `minBytes`, and decompress them if its name ends in .gz. */
async function readBytes(file, minBytes = Infinity) {
  const isCompressed = file.name.toLowerCase().endsWith(".gz");
  const reader = (
    isCompressed ? file.stream().pipeThrough(new DecompressionStream("gzip")) : file.stream()
  ).getReader();
  const chunks = [];
  for (let size = 0; size < minBytes; size += chunks.at(-1).length) {
    const { done, value } = await reader.read().catch(error => {
      throw isCompressed ? new Error("the file is incomplete, or is not compressed with gzip") : error;
    });
    if (done) break;
    chunks.push(value);
  }
  await reader.cancel();
  return new Blob(chunks);
}

const extensionOf = fileName => fileName.toLowerCase().replace(/\.gz$/, "").split(".").at(-1);

/**
 * Upload an RDF file, remember its prefixes, and return a `summary` of how many triples came, and the broker's `warning`.
 *
 * Triples go into the default graph, and quads into their named graphs. The Graph Store Protocol reports no count, so
 * the page counts the triples in the file, or if it cannot parse the file, the growth of the dataset.
 */
export async function importRdfFile(file) {
  const extension = extensionOf(file.name);
  const mediaType = DATASET_MEDIA_TYPES[extension] ?? GRAPH_MEDIA_TYPES[extension];
  const bytes = await (await readBytes(file)).arrayBuffer();
  const head = new TextDecoder().decode(bytes.slice(0, MAX_PARSED_BYTES));
  const tripleCount = bytes.byteLength <= MAX_PARSED_BYTES ? await countDocumentTriples(head).catch(() => null) : null;
  const sizeBefore = tripleCount === null ? await countStoredTriples() : NaN;
  const warning = await uploadOnce(file, bytes, mediaType, extension in DATASET_MEDIA_TYPES ? {} : undefined);
  rememberPrefixes(findPrefixes(head, mediaType));
  if (tripleCount !== null)
    return { summary: `Imported ${pluralize(tripleCount, "triple")} from ${file.name}.`, warning };
  const growth = (await countStoredTriples()) - sizeBefore;
  const growthNote = growth >= 0 ? ` The dataset grew by ${pluralize(growth, "triple")}.` : "";
  return { summary: `Imported ${file.name}.${growthNote}`, warning };
}

/** Upload a file's content. After a lost response, the next upload of that file cannot add its blank nodes again. */
async function uploadOnce({ name, size, lastModified }, bytes, mediaType, graph) {
  const fileId = JSON.stringify([name, size, lastModified]);
  const key = unconfirmedKeys.get(fileId) ?? randomHex(16);
  try {
    const warning = await uploadRdf(bytes, mediaType, key, graph);
    unconfirmedKeys.delete(fileId);
    return warning;
  } catch (error) {
    if (!(error instanceof ConnectionError || error.status >= 500)) throw error;
    unconfirmedKeys.set(fileId, key);
    throw new Error(`the file may or may not have been imported: ${error.message}`);
  }
}

function findPrefixes(text, mediaType) {
  const declarations =
    mediaType === "application/ld+json" ? (/"@context"[^{]*(\{(?:[^{}]|\{[^{}]*\})*)?/.exec(text)?.[1] ?? "") : text;
  return [...declarations.matchAll(PREFIX_DECLARATIONS[mediaType] ?? PREFIX_DECLARATIONS.default)].map(match =>
    match.slice(1),
  );
}

async function countDocumentTriples(text) {
  const { Parser } = await import("../vendor/n3.js");
  const quads = new Parser().parse(text);
  return new Set(
    quads.map(({ subject, predicate, object, graph }) => `${graph.id} ${subject.id} ${predicate.id} ${object.id}`),
  ).size;
}

/** Count the dataset's triples. Return NaN if the broker refuses. */
const countStoredTriples = () =>
  selectRows(`SELECT (COUNT(*) AS ?count) { ${inAnyGraph("?s ?p ?o")} }`).then(
    ([{ count }]) => Number(count.value),
    () => NaN,
  );
