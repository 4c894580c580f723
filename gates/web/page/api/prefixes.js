// The request for the broker's prefixes. A reload of the broker's settings can add some while the page is open.

import { setBrokerPrefixes } from "../rdf/prefixes.js";
import { get } from "./broker.js";
import { paths } from "./settings.js";

const TIMEOUT_MS = 10_000;

/** Update the page's copy of the broker's prefixes. Return whether that worked. */
export async function refreshPrefixes() {
  try {
    const { text } = await get(paths.prefixes, "application/json", {}, AbortSignal.timeout(TIMEOUT_MS));
    setBrokerPrefixes(Object.entries(JSON.parse(text).prefixes));
    return true;
  } catch {
    return false; // the health indicator and the user's next request report an unreachable broker
  }
}
