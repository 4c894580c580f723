// The dashboards that are saved in this browser.

import { generateKey, loadValue, saveValue, storedKeys } from "../ui/storage.js";
import { validateDashboard } from "./dashboard_format.js";

const KEY_PREFIX = "dashboard-";
export const SAMPLE_DASHBOARD_ID = `${KEY_PREFIX}sample`;
const LAST_USED_KEY = "last-dashboard";

/** Return a saved dashboard, or null if it is missing or a later version of the page saved it. */
export function loadDashboard(id) {
  try {
    return validateDashboard(loadValue(id));
  } catch {
    return null;
  }
}

/** Return [[id, title], ...], oldest first. */
export const listDashboards = () =>
  storedKeys(KEY_PREFIX)
    .map(id => [id, loadDashboard(id)?.title])
    .filter(([, title]) => title);

/** Save a dashboard, by default as a new one, and return its ID. Throw if it is invalid or cannot be stored. */
export function saveDashboard(dashboard, id = generateKey(KEY_PREFIX)) {
  if (!saveValue(id, validateDashboard(dashboard)))
    throw new Error("The dashboard was not saved: the browser's storage is full or blocked.");
  setLastUsedId(id);
  return id;
}

export const deleteDashboard = id => saveValue(id, null);

export const setLastUsedId = id => saveValue(LAST_USED_KEY, id);

/** Return the ID of the dashboard that was last shown or saved, or of any other, or null. */
export function lastUsedId() {
  const ids = listDashboards().map(([id]) => id);
  return ids.find(id => id === loadValue(LAST_USED_KEY)) ?? ids[0] ?? null;
}
