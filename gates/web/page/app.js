// Entry point of the web interface: creates the tabs, the theme switch and the health indicator.

import { pollHealth } from "./health.js";
import { installLoginRedirect } from "./login_redirect.js";
import { navigate } from "./router.js";
import { Tabs } from "./tabs.js";
import { createThemeSwitch } from "./theme.js";
import { createDataView } from "./view_data.js";
import { createJsapView } from "./view_jsap.js";
import { createLoginView } from "./view_login.js";
import { createOperationsView } from "./view_operations.js";
import { createQueryView } from "./view_query.js";
import { createStreamsView } from "./view_streams.js";
import { createUpdateView } from "./view_update.js";

document.querySelector("header").append(createThemeSwitch());
const [queryView, updateView, jsapView] = [createQueryView(), createUpdateView(), createJsapView()];
const dataView = createDataView({
  query: async file => navigate("query", { sparql: await file.text() }),
  update: async file => {
    updateView.setText(await file.text());
    navigate("update");
  },
  profile: async file => {
    navigate("jsap");
    await jsapView.openProfile(file);
  },
});
const tabs = new Tabs(document.getElementById("tabs"), document.querySelector("main"), [
  dataView, queryView, updateView, jsapView, createStreamsView(), createOperationsView(), createLoginView(),
]);
tabs.setAvailable("login", false);
pollHealth(document.getElementById("health"), requiresLogin => tabs.setAvailable("login", requiresLogin));
installLoginRedirect(tabs);

// Import a file wherever it is dropped. Otherwise the browser would navigate to it, or an editor would insert its text.
for (const eventType of ["dragover", "drop"]) {
  document.addEventListener(eventType, event => {
    if (!event.dataTransfer.types.includes("Files")) return;
    event.preventDefault();
    event.stopPropagation();
    if (eventType === "drop") importFiles([...event.dataTransfer.files]);
  }, true);
}

async function importFiles(files) {
  navigate("data");
  for (const file of files) await dataView.importFile(file);
}
