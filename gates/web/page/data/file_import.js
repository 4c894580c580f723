// Reading and uploading of the files that the user drops or selects.

import { uploadRdf } from "../api/broker.js";
import { decodeText } from "../ui/text_decoding.js";

const GRAPH_MEDIA_TYPES = {
  ttl: "text/turtle", turtle: "text/turtle", nt: "application/n-triples", n3: "text/n3", rdf: "application/rdf+xml",
  owl: "application/rdf+xml", xml: "application/rdf+xml", jsonld: "application/ld+json",
};
const DATASET_MEDIA_TYPES = { trig: "application/trig", nq: "application/n-quads" };
const OTHER_FILE_KINDS = {
  csv: "csv", tsv: "csv", txt: "csv", jsap: "profile", json: "profile", rq: "query", sparql: "query", ru: "update",
};

/** Classify a file by its name as "rdf", "csv", "profile", "query" or "update". Return null for any other file. */
export function detectFileKind(fileName) {
  const extension = extensionOf(fileName);
  if (extension in GRAPH_MEDIA_TYPES || extension in DATASET_MEDIA_TYPES) return "rdf";
  return OTHER_FILE_KINDS[extension] ?? null;
}

const extensionOf = fileName => fileName.toLowerCase().replace(/\.gz$/, "").split(".").at(-1);

/** Read a file, and decompress it if its name ends in .gz. */
function readBytes(file) {
  const isGzip = file.name.toLowerCase().endsWith(".gz");
  return new Response(isGzip ? file.stream().pipeThrough(new DecompressionStream("gzip")) : file).arrayBuffer();
}

export const readText = async file => decodeText(await readBytes(file));

/** Upload an RDF file. Triples go into the default graph, and quads into their named graphs. */
export async function importRdfFile(file) {
  const extension = extensionOf(file.name);
  if (extension in DATASET_MEDIA_TYPES) await uploadRdf(await readBytes(file), DATASET_MEDIA_TYPES[extension], {});
  else await uploadRdf(await readBytes(file), GRAPH_MEDIA_TYPES[extension]);
}
