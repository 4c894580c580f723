// The title, description and license of the dataset, from the SPARQL service description.

import { get } from "./broker.js";
import { may } from "./session.js";
import { isDatasetDescribed, paths } from "./settings.js";

const DCTERMS = "http://purl.org/dc/terms/";
const TIMEOUT_MS = 10_000;

/** The texts that the settings have and the user may see. The license is either a `licenseUrl` or a `licenseName`. */
export const datasetDescription = {};

/** Fill in `datasetDescription`. Call this after the login, and before any view is created. */
export async function loadDatasetDescription() {
  if (!isDatasetDescribed || !may("query")) return;
  try {
    const { text } = await get(paths.query, "application/ld+json", {}, AbortSignal.timeout(TIMEOUT_MS));
    const nodes = JSON.parse(text); // in expanded form
    const [title, description, license] = ["title", "description", "license"].map(
      name => nodes.flatMap(node => node[DCTERMS + name] ?? [])[0] ?? {},
    );
    Object.assign(datasetDescription, {
      title: title["@value"],
      description: description["@value"],
      licenseUrl: license["@id"],
      licenseName: license["@value"],
    });
  } catch {
    /* the health indicator and the user's next request report an unreachable broker */
  }
}
