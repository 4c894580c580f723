// The dialog that adds a query or a history to a dashboard.

import { mayWriteGraph } from "../api/session.js";
import { DASHBOARDS_GRAPH } from "../rdf/derived_graphs.js";
import { VIEWS } from "../results/results_display.js";
import { dropdown, field } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el, fieldRow } from "../ui/dom.js";
import { showToast } from "../ui/toast.js";
import { fetchStoredDashboards } from "./broker_store.js";
import { defaultSize } from "./dashboard_format.js";
import { SAMPLE_DASHBOARD_ID, listDashboards } from "./dashboard_store.js";
import { BROKER, BROWSER, createPlaceField, findLastUsed, openSaved, setLastUsed } from "./places.js";
import { createTileSaver } from "./tile_changes.js";

const NEW_DASHBOARD = "";
const LIST_TIMEOUT_MS = 3000;

/** Return { place, id, title } for each dashboard that can get a tile. Those of an unreachable broker are left out. */
async function listTargets() {
  const storedEntries = mayWriteGraph(DASHBOARDS_GRAPH)
    ? await fetchStoredDashboards(AbortSignal.timeout(LIST_TIMEOUT_MS)).catch(() => [])
    : [];
  return [
    ...storedEntries.map(([id, title]) => ({ place: BROKER, id, title })),
    ...listDashboards().map(([id, title]) => ({ place: BROWSER, id, title })),
  ];
}

/** Ask where and how to pin a tile's definition. The current `results` of a query determine the views on offer. */
export async function pinToDashboard(tile, results = null) {
  const targets = await listTargets();
  if (document.querySelector("dialog[open]")) return; // after a double click
  const sampleRows = results?.bag.sampleRows() ?? [];
  const views = VIEWS.filter(({ accepts }) => sampleRows.length === 0 || accepts(results.variables, sampleRows));
  const title = el("input", { value: tile.title, required: true, autocomplete: "off" });
  const view = dropdown(
    views.map(choice => [choice.id, choice.title]),
    tile.view,
  );
  const lastId = findLastUsed()?.id;
  const target = dropdown(
    [
      ...targets.map(({ place, id, title: text }) => [id, place === BROWSER ? `${text} (this browser)` : text]),
      [NEW_DASHBOARD, "New dashboard…"],
    ],
    lastId !== SAMPLE_DASHBOARD_ID && targets.some(({ id }) => id === lastId) ? lastId : NEW_DASHBOARD,
    { on: { change: () => updateFields() } },
  );
  const placeField = createPlaceField();
  const name = el("input", { value: "My dashboard", required: true, autocomplete: "off" });
  const nameField = field("Name", name);
  const updateFields = () => {
    nameField.hidden = placeField.element.hidden = name.disabled = target.value !== NEW_DASHBOARD;
  };
  updateFields();
  const savers = targets.map(({ place, id }) => createTileSaver(change => place.change(id, change)));
  confirmDialog({
    title: "Pin to a dashboard",
    action: "Pin",
    content: [
      fieldRow(field("Title", title), results && field("Show as", view)),
      fieldRow(field("Dashboard", target), nameField),
      placeField.element,
    ],
    onSubmit: async () => {
      const hasManyNumbers =
        view.value === "number" && sampleRows.length > 2 && !tile.options?.summary && tile.options?.value !== "*";
      const newTile = { ...tile, ...(hasManyNumbers && defaultSize("table")), title: title.value, view: view.value };
      const address = targets[target.selectedIndex] ?? { place: placeField.readPlace(), title: name.value };
      if (address.id) await savers[target.selectedIndex](newTile);
      else address.id = await address.place.create({ title: address.title, tiles: [newTile] });
      setLastUsed(address);
      showToast(`Pinned to “${address.title}”.`, ["Open dashboard", () => openSaved(address)]);
    },
  });
}
