// Entry point of the web interface: creates the tabs, the theme switch and the health indicator.

import { AlarmsView } from "./alarms/alarms_view.js";
import { loadDatasetDescription } from "./api/dataset_description.js";
import { refreshPrefixes } from "./api/prefixes.js";
import { hasAlarms, hasOwnStreams, isValidationEnabled } from "./api/settings.js";
import { showDatasetTitle } from "./shell/dataset_title.js";
import { pollHealth } from "./shell/health.js";
import { logInAtStart } from "./shell/login_start.js";
import { installUserFrame } from "./shell/user_frame.js";
import { navigate } from "./ui/router.js";
import { loadValue } from "./ui/storage.js";
import { Tabs } from "./ui/tabs.js";
import { createThemeSwitch } from "./ui/theme.js";
import { DashboardsView } from "./dashboards/dashboards_view.js";
import { DataBrowser } from "./data/data_view.js";
import { detectFileKind } from "./data/file_import.js";
import { createJsapView } from "./jsap/jsap_view.js";
import { createLoginView } from "./shell/login_view.js";
import { createOperationsView } from "./operations/operations_view.js";
import { QueryView } from "./query/query_view.js";
import { createStreamsView } from "./streams/streams_view.js";
import { createUpdateView } from "./update/update_view.js";
import { ValidationView } from "./validation/validation_view.js";

document.querySelector("footer").append(createThemeSwitch());
pollHealth(document.getElementById("health"));
const loginView = createLoginView();
await logInAtStart(document.querySelector("main"), loginView);
await Promise.all([refreshPrefixes(), loadDatasetDescription()]);
showDatasetTitle();
const [dashboardsView, updateView, jsapView] = [new DashboardsView(), createUpdateView(), createJsapView()];
const dataView = new DataBrowser({
  query: async file => navigate("query", { sparql: await file.text() }),
  update: async file => {
    updateView.setText(await file.text());
    navigate("update");
  },
  profile: file => openProfile([file]),
});
const views = [
  dataView,
  new QueryView(),
  dashboardsView,
  ...(hasAlarms ? [new AlarmsView()] : []),
  updateView,
  ...(isValidationEnabled ? [new ValidationView()] : []),
  createOperationsView(),
  createStreamsView(),
  jsapView,
  loginView,
];
const isUsed = id => ({ streams: hasOwnStreams, jsap: loadValue("profile") !== null })[id] ?? true;
const tabs = new Tabs(document.getElementById("tabs"), document.querySelector("main"), views, isUsed);
installUserFrame(tabs);

// Import a file wherever it is dropped. Otherwise the browser would navigate to it, or an editor would insert its text.
for (const eventType of ["dragover", "drop"]) {
  document.addEventListener(
    eventType,
    event => {
      if (!event.dataTransfer.types.includes("Files")) return;
      event.preventDefault();
      event.stopPropagation();
      if (eventType === "drop") importFiles([...event.dataTransfer.files]);
    },
    true,
  );
}

async function openProfile(files) {
  navigate("jsap");
  await jsapView.openProfile(files);
}

async function importFiles(files) {
  const kinds = await Promise.all(files.map(file => detectFileKind(file).catch(() => null)));
  if (kinds.length > 1 && kinds.every(kind => kind === "profile")) return openProfile(files); // one and its includes
  for (const file of files) {
    const isDashboard =
      /\.dashboard\b.*\.json$/i.test(file.name) || (tabs.currentId === dashboardsView.id && /\.json$/i.test(file.name));
    const view = isDashboard ? dashboardsView : dataView;
    navigate(view.id);
    await view.importFile(file);
  }
}
