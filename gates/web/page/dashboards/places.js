// The two places where a dashboard can be saved, behind one interface. A saved dashboard is addressed by { place, id }.

import { mayWriteGraph } from "../api/session.js";
import { DASHBOARDS_GRAPH } from "../rdf/derived_graphs.js";
import { dropdown, field } from "../ui/controls.js";
import { el } from "../ui/dom.js";
import { navigate } from "../ui/router.js";
import { loadValue, saveValue } from "../ui/storage.js";
import {
  DashboardDeletedError,
  changeStoredDashboard,
  createStoredDashboard,
  deleteStoredDashboard,
  watchStoredDashboard,
} from "./broker_store.js";
import { deleteDashboard, lastUsedId, loadDashboard, saveDashboard, setLastUsedId } from "./dashboard_store.js";

const LAST_STORED_KEY = "last-stored-dashboard";

export const BROKER = {
  parameter: "stored", // the route's parameter that holds the ID
  create: createStoredDashboard,
  change: changeStoredDashboard,
  delete: deleteStoredDashboard,
  watch: watchStoredDashboard,
  deletionEffect: "will be deleted from the broker, for everyone. Links to it stop working.",
};

export const BROWSER = {
  parameter: "id",
  create: dashboard => saveDashboard(dashboard),
  change(id, change) {
    const dashboard = loadDashboard(id);
    if (dashboard === null) throw new DashboardDeletedError();
    saveDashboard(change(dashboard), id);
  },
  delete: deleteDashboard,
  watch(id, onChange) {
    const refresh = () => onChange(loadDashboard(id));
    const onStorage = ({ key }) => key?.endsWith(id) && refresh(); // another window has changed localStorage
    addEventListener("storage", onStorage);
    refresh();
    return { refresh, stop: () => removeEventListener("storage", onStorage) };
  },
  deletionEffect: "will be deleted from this browser. Links to it keep working.",
};

export const openSaved = ({ place, id }) => navigate("dashboards", { [place.parameter]: id });

/** Remember a dashboard as the one that was last shown or saved. With null, forget a dashboard of the broker. */
export function setLastUsed(address) {
  saveValue(LAST_STORED_KEY, address?.place === BROKER ? address.id : null);
  if (address?.place === BROWSER) setLastUsedId(address.id);
}

/** Return the address of the dashboard that was last shown or saved, or null. */
export function findLastUsed() {
  const [storedId, browserId] = [loadValue(LAST_STORED_KEY), lastUsedId()];
  if (storedId) return { place: BROKER, id: storedId };
  return browserId ? { place: BROWSER, id: browserId } : null;
}

/** Create the choice of the place for a new dashboard. Return { element, readPlace() }. */
export function createPlaceField() {
  const warning = el(
    "p",
    { class: "notice warning" },
    "This broker has no data directory, so it loses its dashboards when it stops.",
  );
  const showWarning = () => {
    warning.hidden = select.value !== BROKER.parameter || document.getElementById("in-memory").hidden;
  };
  const choices = [
    [BROKER.parameter, "The broker, for everyone"],
    [BROWSER.parameter, "This browser only"],
  ];
  const mayStore = mayWriteGraph(DASHBOARDS_GRAPH);
  const select = dropdown(choices, (mayStore ? BROKER : BROWSER).parameter, { on: { change: showWarning } });
  select.firstChild.disabled = !mayStore;
  const refusal = !mayStore && el("p", { class: "muted" }, "You may not save dashboards in the broker.");
  showWarning();
  return {
    element: el("div", {}, field("Save in", select), warning, refusal),
    readPlace: () => (select.value === BROKER.parameter ? BROKER : BROWSER),
  };
}
