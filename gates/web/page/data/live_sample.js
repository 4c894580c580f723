// Starting, pausing and removing the sample. The page simulates the readings, so they stop when it is closed.

import { selectRows, sendUpdate } from "../api/broker.js";
import { ConnectionError } from "../api/connection_error.js";
import { session } from "../api/session.js";
import { SAMPLE_DASHBOARD_ID, deleteDashboard, loadDashboard, saveDashboard } from "../dashboards/dashboard_store.js";
import { rememberPrefixes } from "../rdf/prefixes.js";
import { termToTimestamp } from "../rdf/terms.js";
import { el, preventOverlap, toolRow } from "../ui/dom.js";
import { icon, labeledButton } from "../ui/icons.js";
import { navigate } from "../ui/router.js";
import { loadValue, saveValue } from "../ui/storage.js";
import { showToast } from "../ui/toast.js";
import {
  DELETE_SAMPLE,
  INSERT_STATIONS,
  READING_INTERVAL_MS,
  SAMPLE_NAMESPACE,
  SELECT_SAMPLE,
  buildReadingsUpdate,
  buildSampleDashboard,
} from "./sample_data.js";

const RUNNING_KEY = "sample-running"; // so that a reload does not freeze the dashboard
const MAX_READING_AGE_MS = 5 * READING_INTERVAL_MS; // of a sample that is running

/** The sample's `startButton`, and a bar (`element`) that is visible while the dataset has the sample. */
export class LiveSample {
  constructor(onDataChange) {
    this.onDataChange = onDataChange;
    this.simulatedUntil = 0;
    this.pausedAt = 0;
    this.startButton = actionButton("Play", "Start live sample", () => this.start(), "primary needs-update");
    this.pauseButton = actionButton("Pause", "Pause", () => this.setRunning(!this.isRunning), "needs-update");
    this.badge = el("span", { class: "badge" });
    this.element = el(
      "section",
      { class: "card tools sample-bar", "aria-label": "Sample", hidden: true },
      el("h3", {}, "Sample weather stations"),
      this.badge,
      el("span", { class: "spacer" }),
      toolRow(
        actionButton("LayoutDashboard", "Open dashboard", openDashboard),
        this.pauseButton,
        actionButton("Trash2", "Remove sample", () => this.remove(), "needs-update"),
      ),
    );
    const restore = () => this.setRunning(loadValue(RUNNING_KEY) === true);
    addEventListener("storage", ({ key }) => key?.endsWith(RUNNING_KEY) && restore());
    session.addEventListener("logout", () => this.setRunning(false));
    restore();
  }

  async start() {
    await sendUpdate(INSERT_STATIONS);
    this.simulatedUntil = 0;
    await this.sendReadings();
    rememberPrefixes([["sample", SAMPLE_NAMESPACE]]);
    this.setRunning(true);
    this.onDataChange();
    openDashboard();
    showToast("The readings are simulated. Pause or remove them under Data.");
  }

  /** Remove the sample's data, and its dashboard unless that has queries of the user. */
  async remove() {
    this.setRunning(false);
    await sendUpdate(DELETE_SAMPLE);
    const sampleQueries = new Set(buildSampleDashboard().tiles.map(({ sparql }) => sparql));
    if (loadDashboard(SAMPLE_DASHBOARD_ID)?.tiles.every(({ sparql }) => sampleQueries.has(sparql)))
      deleteDashboard(SAMPLE_DASHBOARD_ID);
    this.element.hidden = true;
    showToast("Removed the sample.");
    this.onDataChange();
  }

  /** Check whether the dataset has the sample, which another client may have loaded or removed, or may be running. */
  async refresh() {
    const wasRunning = this.isRunning;
    const rows = await selectRows(SELECT_SAMPLE).catch(() => null); // the overview reports errors
    if (rows === null) return;
    this.element.hidden = rows.length === 0;
    if (wasRunning && rows.length === 0) this.setRunning(false);
    const time = termToTimestamp(rows[0]?.time);
    this.showState(time > this.pausedAt && Date.now() - time < MAX_READING_AGE_MS);
    // The overview calls this method too, but rarely if the dataset is large or the broker is busy.
    clearTimeout(this.refreshTimer);
    if (!this.isRunning && !document.hidden && this.element.checkVisibility())
      this.refreshTimer = setTimeout(() => this.refresh(), 2 * READING_INTERVAL_MS);
  }

  setRunning(isRunning) {
    if (this.isRunning && !isRunning) this.pausedAt = Date.now();
    this.isRunning = isRunning;
    saveValue(RUNNING_KEY, isRunning || null);
    clearInterval(this.timer);
    if (isRunning) this.timer = setInterval(() => this.tick(), READING_INTERVAL_MS);
    this.showState(false);
  }

  /** Show who runs the sample. Only that browser can pause it. */
  showState(hasNewReadings) {
    const { isRunning } = this;
    const runsElsewhere = hasNewReadings && !isRunning;
    this.badge.textContent = runsElsewhere ? "Running in another browser" : isRunning ? "Running" : "Paused";
    this.badge.classList.toggle("success", isRunning || runsElsewhere);
    this.pauseButton.hidden = runsElsewhere;
    this.pauseButton.replaceChildren(icon(isRunning ? "Pause" : "Play"), isRunning ? "Pause" : "Resume");
  }

  async tick() {
    if (this.isSending) return;
    this.isSending = true;
    try {
      if (!(await this.sendReadings())) await this.refresh();
    } catch (error) {
      // The broker may be restarting, or the token may await its renewal, so the next tick retries.
      if (error instanceof ConnectionError || error.status >= 500 || error.status === 401) return;
      this.setRunning(false);
      showToast(`The sample is paused: ${error.message}`);
    } finally {
      this.isSending = false;
    }
  }

  /** Send the readings that are due, and return whether the dataset changed. */
  async sendReadings() {
    const now = Date.now();
    const { hasChanged } = await sendUpdate(buildReadingsUpdate(this.simulatedUntil, now));
    this.simulatedUntil = now;
    return hasChanged;
  }
}

function openDashboard() {
  if (loadDashboard(SAMPLE_DASHBOARD_ID) === null) saveDashboard(buildSampleDashboard(), SAMPLE_DASHBOARD_ID);
  navigate("dashboards", { id: SAMPLE_DASHBOARD_ID });
}

function actionButton(iconName, text, action, className = "quiet") {
  const control = labeledButton(iconName, text, () => run().catch(error => showToast(error.message)), {
    class: className,
  });
  const run = preventOverlap(control, action);
  return control;
}
