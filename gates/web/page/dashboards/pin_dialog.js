// The dialog that adds a query or a history to a dashboard.

import { VIEWS } from "../results/results_display.js";
import { dropdown, field } from "../ui/controls.js";
import { confirmDialog } from "../ui/dialog.js";
import { el } from "../ui/dom.js";
import { navigate } from "../ui/router.js";
import { showToast } from "../ui/toast.js";
import { defaultSize } from "./dashboard_format.js";
import { SAMPLE_DASHBOARD_ID, lastUsedId, listDashboards, loadDashboard, saveDashboard } from "./dashboard_store.js";

const NEW_DASHBOARD = "";

/** Ask where and how to pin a tile's definition. The current `results` of a query determine the views on offer. */
export function pinToDashboard(tile, results = null) {
  const sampleRows = results?.bag.sampleRows() ?? [];
  const views = VIEWS.filter(({ accepts }) => sampleRows.length === 0 || accepts(results.variables, sampleRows));
  const title = el("input", { value: tile.title, required: true, autocomplete: "off" });
  const view = dropdown(
    views.map(choice => [choice.id, choice.title]),
    tile.view,
  );
  const defaultId = lastUsedId() === SAMPLE_DASHBOARD_ID ? NEW_DASHBOARD : lastUsedId();
  const target = dropdown([...listDashboards(), [NEW_DASHBOARD, "New dashboard…"]], defaultId, {
    on: { change: () => updateFields() },
  });
  const name = el("input", { value: "My dashboard", required: true, autocomplete: "off" });
  const nameField = field("Name", name);
  const updateFields = () => {
    nameField.hidden = name.disabled = target.value !== NEW_DASHBOARD;
  };
  updateFields();
  confirmDialog({
    title: "Pin to a dashboard",
    action: "Pin",
    content: [
      el("div", { class: "field-row" }, field("Title", title), results && field("Show as", view)),
      el("div", { class: "field-row" }, field("Dashboard", target), nameField),
    ],
    onSubmit: () => {
      const dashboard = loadDashboard(target.value) ?? { title: name.value, tiles: [] };
      const hasManyNumbers =
        view.value === "number" && sampleRows.length > 2 && !tile.options?.summary && tile.options?.value !== "*";
      dashboard.tiles.push({
        ...tile,
        ...(hasManyNumbers && defaultSize("table")),
        title: title.value,
        view: view.value,
      });
      const id = saveDashboard(dashboard, target.value || undefined);
      showToast(`Pinned to “${dashboard.title}”.`, ["Open dashboard", () => navigate("dashboards", { id })]);
    },
  });
}
