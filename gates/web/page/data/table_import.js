// The import of a CSV or XLSX file. The broker reads the file with the code of `triplewire import draft`. The user
// checks the readings, or the things of a register, corrects the draft, and imports them.

import { COUNT_REMARK, previewFile, sendUpdate } from "../api/broker.js";
import { brokerUrl } from "../api/settings.js";
import { buildObservationQuery } from "../rdf/query_builder.js";
import { copyButton } from "../ui/clipboard.js";
import { dropdown, field } from "../ui/controls.js";
import { button, el, pluralize, preventOverlap, statusLine, toolRow } from "../ui/dom.js";
import { downloadFile } from "../ui/download.js";
import { iconButton, labeledButton } from "../ui/icons.js";
import { navigate } from "../ui/router.js";
import { renderTable } from "../ui/table.js";
import { EarlierImports } from "./earlier_imports.js";
import { createFileFields } from "./file_settings.js";
import { createDoubtNotice, createEarlierImportNotice, createSharedSensorNotice } from "./import_doubts.js";
import { compareWithBroker, createRegisterForm, createReplacementNotices } from "./register_import.js";
import { countStoredReadings, createReplacedReadingsNotice } from "./replaced_readings.js";
import { createSettingsForm } from "./table_settings.js";

const MAX_FILE_BYTES = 5 * 1024 * 1024; // as in gates/web/file_import.py
const LIMITS = "The page imports files of up to 5 MiB and 50,000 readings.";
const HEADINGS = ["Sensor", "Property", "Time (UTC)", "Value", "Unit"];
const KINDS = [
  ["readings", "Readings with times"],
  ["register", "Things, such as stations"],
];
const MAPPING_FILE_NAME = "mapping.toml";

/** Import form for one table file. */
export class TableImport {
  /** Return the form's element, or the commands for a file that is too large. Throw if the file has no readings. */
  static async open(file, onImported) {
    try {
      if (file.size <= MAX_FILE_BYTES) {
        const earlierImports = await EarlierImports.open(file);
        const preview = await loadPreview(file, earlierImports, {}, false);
        return new TableImport(file, earlierImports, preview, onImported).element;
      }
    } catch (error) {
      if (error.status !== 413 && error.status !== 504) throw error;
    }
    const draft = `triplewire import draft ${quotePath(file.name)} --out ${MAPPING_FILE_NAME}`;
    const advice = `This file is too large for the page. ${LIMITS} Run these commands in its folder, and check the mapping in between.`;
    return createCard(file.name, () => {}, ...createCommandAdvice(advice, `${draft}\n${importCommand(file)}`));
  }

  constructor(file, earlierImports, preview, onImported) {
    this.file = file;
    this.earlierImports = earlierImports;
    this.earlierChoices = new Map(); // the key of a group of earlier imports -> "replace" or "keep"
    this.onImported = onImported;
    this.corrections = {};
    this.acceptedSensor = null; // the guessed name under which the user has agreed to continue a series
    this.request = null; // aborts the preview that is on its way
    this.pendingPreview = null;
    this.status = statusLine();
    this.kindDropdown = dropdown(KINDS, preview.kind, { on: { change: () => this.changeKind() } });
    this.settingsForm = el("div");
    const tableDoubt = findTableDoubt(preview);
    this.tableDropdown = dropdown(listTables(tableDoubt), "{}", { on: { change: () => this.changeTable() } });
    this.controls = el(
      "div",
      { class: "import-settings" },
      tableDoubt && field(preview.sheets.length ? "Sheet" : "List", this.tableDropdown),
      field("The file has", this.kindDropdown),
      this.settingsForm,
    );
    this.result = el("div", { class: "import-result" });
    this.viewButton = button("", () => this.viewResult(), { class: "primary" });
    this.importButton = button("", () => startImport());
    const startImport = preventOverlap(this.importButton, () => this.importFile());
    const saveMapping = () => downloadFile(MAPPING_FILE_NAME, "application/toml", this.preview.mapping);
    this.element = createCard(
      file.name,
      () => this.request?.abort(),
      el("div", { class: "data-columns" }, this.controls, this.result),
      toolRow(
        this.viewButton,
        this.importButton,
        labeledButton("Download", "Save mapping", saveMapping),
        this.status.element,
      ),
    );
    this.showPreview(preview);
  }

  /** Read the chosen sheet or list. It may have other columns, and may be of another kind. */
  changeTable(changes = JSON.parse(this.tableDropdown.value)) {
    this.tableDropdown.value = JSON.stringify(changes);
    this.corrections = { zone: this.corrections.zone };
    this.correct(changes);
  }

  changeKind() {
    this.corrections = { sheets: this.corrections.sheets, records: this.corrections.records };
    this.correct({ kind: this.kindDropdown.value });
  }

  /** Add corrections, and show the preview that results. */
  correct(changes) {
    Object.assign(this.corrections, changes);
    this.earlierChoices.clear();
    this.pendingPreview = this.refreshPreview();
  }

  async refreshPreview() {
    this.request?.abort();
    const { signal } = (this.request = new AbortController());
    this.element.setAttribute("aria-busy", "true");
    // A click on the button first ends the edit of a field, and a disabled button would lose that click.
    this.importButton.disabled = false;
    this.status.show("Reading…");
    try {
      this.showPreview(await loadPreview(this.file, this.earlierImports, this.corrections, false, signal));
      this.status.show("");
    } catch (error) {
      if (signal.aborted) return;
      this.importButton.disabled = true;
      this.status.show(error.message, true);
    }
    this.element.removeAttribute("aria-busy");
  }

  showPreview(preview) {
    this.preview = preview;
    const isRegister = preview.kind === "register";
    const createForm = isRegister ? createRegisterForm : createSettingsForm;
    this.corrections.kind = preview.kind; // a corrected column must not change the kind
    this.kindDropdown.value = preview.kind;
    const correct = changes => this.correct(changes);
    const form = createForm(preview.settings, this.corrections, correct);
    form.append(createFileFields(preview, this.corrections, correct));
    this.replaceSettingsForm(form);
    const advice = `This file has too many values for the page. ${LIMITS} Save the mapping in the file's folder, and run this command there.`;
    const focusedName = this.result.contains(document.activeElement) && document.activeElement.name;
    const scrollTop = this.result.querySelector(".import-doubt .wide")?.scrollTop;
    this.result.replaceChildren(
      ...[
        preview.problem && el("p", { class: "notice error", role: "alert" }, preview.problem),
        preview.warning && el("p", { class: "notice error", role: "alert" }, el("b", {}, "Warning: "), preview.warning),
        ...this.createDoubtNotices(),
        this.createSensorQuestion(),
        ...this.createEarlierImportQuestions(),
        ...(preview.comparison ? createReplacementNotices(preview.comparison, preview.settings.register_name) : []),
        createReplacedReadingsNotice(preview.replacedCount),
        preview.table?.length > 0 &&
          createTable(preview.headings ?? HEADINGS, preview.table, `Some of the ${isRegister ? "things" : "readings"}`),
        preview.summary && el("p", { class: "muted" }, preview.summary),
        preview.rejected > 0 &&
          createList(
            `${pluralize(preview.rejected, "row")} with invalid values, which will be skipped`,
            preview.rejections,
            "warning",
          ),
        createList("Guesses to check", [...(preview.notes ?? []), ...preview.guesses]),
        ...(preview.is_too_large ? createCommandAdvice(advice, importCommand(this.file)) : []),
      ].filter(Boolean),
    );
    this.result.querySelector(".import-doubt .wide")?.scrollTo(0, scrollTop);
    [...this.result.querySelectorAll("select")].find(select => select.name === focusedName)?.focus();
    this.importButton.textContent = `Import ${describeCount(preview)}${this.describeSideEffect()}`;
    this.importButton.disabled = !countItems(preview) || Boolean(preview.problem);
    this.viewButton.textContent = isRegister ? "View things" : "View chart";
    this.importButton.hidden = preview.is_too_large === true;
    this.setImported(false);
  }

  /** Create the questions of the draft. That for the sheet or the list comes alone, because the others depend on it. */
  createDoubtNotices() {
    const tableDoubt = findTableDoubt(this.preview);
    if (tableDoubt) return [createDoubtNotice(tableDoubt, changes => this.changeTable(changes))];
    return this.preview.doubts.map(doubt => createDoubtNotice(doubt, changes => this.correct(changes)));
  }

  /** Create the question about a guessed sensor that has other readings, unless there are none or it is answered. */
  createSensorQuestion() {
    const { otherReadingCount, settings, earlier } = this.preview;
    if (!otherReadingCount || [this.acceptedSensor, ...earlier.sensorNames].includes(settings.sensor_name)) return null;
    return createSharedSensorNotice(decodeURIComponent(settings.sensor_name), otherReadingCount, () => {
      this.acceptedSensor = settings.sensor_name;
      this.showPreview(this.preview);
    });
  }

  /** Create a question for each group of earlier imports, once the other questions have settled the new readings. */
  createEarlierImportQuestions() {
    const { earlier, doubts } = this.preview;
    if (doubts.length > 0) return [];
    const openGroups = earlier.groups.filter(({ key }) => !this.earlierChoices.has(key));
    return openGroups.map(group =>
      createEarlierImportNotice(group, choice => {
        this.earlierChoices.set(group.key, choice);
        this.showPreview(this.preview);
        (this.findOpenQuestion() ?? this.importButton).focus();
      }),
    );
  }

  /** The groups of earlier imports that the user wants to replace. */
  get replacedGroups() {
    return this.preview.earlier.groups.filter(({ key }) => this.earlierChoices.get(key) === "replace");
  }

  /** Return the end of the import button's text, to which a click consents. */
  describeSideEffect() {
    const { comparison, replacedCount } = this.preview;
    if (comparison?.removed.length) return ` and remove ${comparison.removed.length}`;
    const count = (replacedCount ?? 0) + countReadings(this.replacedGroups);
    if (count) return ` and replace ${count.toLocaleString()}`;
    return isDoubtful(this.preview) ? " anyway" : "";
  }

  /** Return the first control of the first open question, or null if all are answered. */
  findOpenQuestion() {
    return this.result.querySelector(".import-doubt :is(select, button)");
  }

  /** Replace the form, but keep the focus and what the user has typed since the last correction. */
  replaceSettingsForm(form) {
    const focused = this.settingsForm.contains(document.activeElement) ? document.activeElement : null;
    const isEdited = focused?.type === "text" && focused.value !== focused.defaultValue;
    const successor = [...form.querySelectorAll("[name]")].find(control => control.name === focused?.name);
    const scrollTop = this.settingsForm.querySelector(".wide")?.scrollTop;
    this.settingsForm.replaceChildren(form);
    form.querySelector(".wide").scrollTop = scrollTop;
    if (isEdited && successor && successor.value !== focused.value) {
      successor.value = focused.value;
      // Setting the value does not count as an edit, so the browser would send no change event.
      successor.addEventListener("blur", () => successor.dispatchEvent(new Event("change")), { once: true });
    }
    successor?.focus();
  }

  /** Wait for the preview of the last correction. Return whether the user's click still applies to that preview. */
  async mayImport() {
    const consentedEffect = this.describeSideEffect();
    for (let awaited = null; awaited !== this.pendingPreview; ) {
      awaited = this.pendingPreview;
      await awaited;
    }
    if (this.importButton.disabled) return false;
    if (this.findOpenQuestion()) {
      this.status.show("Answer the questions first.", true);
      this.findOpenQuestion().focus();
      return false;
    }
    return ["", consentedEffect].includes(this.describeSideEffect());
  }

  async importFile() {
    if (!(await this.mayImport())) return;
    let hasStarted = false;
    this.setRunning(true);
    const askBeforeLeaving = event => event.preventDefault();
    window.addEventListener("beforeunload", askBeforeLeaving);
    try {
      this.status.show("Reading…");
      const announcedRemovals = this.preview.comparison?.removed.length;
      const announcedReplacements = this.preview.replacedCount;
      const announcedEarlierCount = countReadings(this.replacedGroups);
      const preview = await loadPreview(this.file, this.earlierImports, this.corrections, true);
      this.showPreview(preview);
      this.status.show("");
      if (!preview.updates || this.findOpenQuestion()) return;
      if (preview.comparison?.removed.length > announcedRemovals)
        throw new Error("The register has changed in the meantime. Check what will be removed, and import again.");
      const { replacedGroups } = this;
      if (preview.replacedCount > announcedReplacements || countReadings(replacedGroups) > announcedEarlierCount)
        throw new Error("The readings have changed in the meantime. Check what will be replaced, and import again.");
      await this.earlierImports.remove(replacedGroups, preview.earlier);
      hasStarted = true;
      const replacedEntries = replacedGroups.flatMap(({ entries }) => entries);
      if (preview.values) this.earlierImports.remember(this.corrections, replacedEntries);
      let effect = await this.sendUpdates(preview);
      if (replacedGroups.length > 0) effect += ". The readings of the earlier import are removed";
      this.showPreview({ ...preview, comparison: null, replacedCount: 0, earlier: { ...preview.earlier, groups: [] } });
      this.status.show(`${describeCount(preview)} imported: ${effect}.`);
      this.setImported(true);
      this.viewButton.focus();
    } catch (error) {
      const remark = hasStarted ? "\nWhat was imported so far remains. Importing again creates no duplicates." : "";
      this.status.show(error.message + remark, true);
    } finally {
      window.removeEventListener("beforeunload", askBeforeLeaving);
      this.setRunning(false);
      this.preview.updates = null;
      this.preview.removals = null;
    }
    this.onImported();
  }

  /** Send the updates of a preview, and return a description of their effect. */
  async sendUpdates({ updates, removals }) {
    let addedCount = 0;
    let removedCount = 0;
    let mayDelete = true;
    for (const [index, update] of updates.entries()) {
      this.status.show(`Importing… ${Math.round((100 * index) / updates.length)}%`);
      const removal = removals?.[index];
      let counts = removal && mayDelete ? await sendIfPermitted(`${removal} ;\n${update}`) : null;
      if (removal && !counts) mayDelete = false;
      counts ??= await sendUpdate(update);
      addedCount += counts.added ?? 0;
      if (removal) removedCount += counts.removed ?? 0;
    }
    let effect = addedCount ? pluralize(addedCount, "new triple") + COUNT_REMARK : "no new triples";
    if (removedCount) effect += `, and ${pluralize(removedCount, "outdated triple")} removed`;
    return mayDelete ? effect : `${effect}. You may only add data, so any other values of these readings remain`;
  }

  /** Lock the form during an import. The card cannot be closed then, because it reports how the import ends. */
  setRunning(isRunning) {
    this.controls.inert = isRunning;
    this.element.querySelector("[aria-label=Close]").disabled = isRunning;
  }

  setImported(isImported) {
    this.viewButton.hidden = !isImported;
    this.importButton.classList.toggle("primary", !isImported && !isDoubtful(this.preview) && !this.findOpenQuestion());
  }

  /** Open a live query for the imported readings or things. */
  viewResult() {
    if (this.preview.kind === "register") {
      navigate("query", { sparql: this.preview.view_query, live: 1, view: this.preview.has_points ? "map" : "table" });
      return;
    }
    const { sensors, properties, readings } = this.preview;
    const sparql = buildObservationQuery(this.file.name.replace(/\.[^.]*$/, ""), sensors, properties, readings);
    navigate("query", { sparql, live: 1, view: "chart" });
  }
}

/**
 * Fetch a file's preview, with the comparison with its `earlier` imports, and with a register's `comparison` with the
 * broker's data or the counts of stored readings.
 */
async function loadPreview(file, earlierImports, corrections, withUpdates, signal) {
  const preview = await previewFile(file, corrections, withUpdates, signal);
  const canImport = Boolean(preview.values ?? preview.things);
  preview.earlier = canImport
    ? await earlierImports.compare(preview, corrections, signal)
    : { groups: [], sensorNames: [] };
  if (preview.replacement_queries) {
    preview.replacedCount = await countStoredReadings(preview.replacement_queries, signal);
    preview.otherReadingCount = await countStoredReadings(preview.sensor_queries, signal);
  }
  if (preview.members_query) preview.comparison = await compareWithBroker(preview, signal);
  return preview;
}

/** List the answers to the doubt about a workbook's sheet or a JSON file's list, with their corrections as JSON. */
function listTables(doubt) {
  const answers = [{ corrections: {}, meaning: "Not chosen" }, ...(doubt?.answers ?? [])];
  return answers.map(({ corrections, meaning }) => [JSON.stringify(corrections), meaning]);
}

const findTableDoubt = preview => preview.doubts.find(doubt => doubt.subject === "table");
const countReadings = groups => groups.reduce((sum, { count }) => sum + (count ?? 0), 0);
const countItems = preview => preview.things?.length ?? preview.readings ?? 0;
const describeCount = preview => pluralize(countItems(preview), preview.kind === "register" ? "thing" : "reading");
const isDoubtful = ({ warning, comparison, replacedCount }) =>
  Boolean(warning || replacedCount || comparison?.removed.length || comparison?.shared.length);

function createCard(title, onClose, ...content) {
  const close = () => {
    onClose();
    card.remove();
  };
  const header = toolRow(el("h3", { class: "spacer" }, title), iconButton("X", "Close", close));
  const card = el("section", { class: "card table-import", "aria-label": title }, header, ...content);
  return card;
}

function createTable(names, rows, label) {
  const alignment = column => (names[column] === "Value" ? "number" : null);
  const headings = names.map((text, column) => [text, { class: alignment(column) }]);
  const body = rows.map(row =>
    el("tr", {}, ...row.map((text, column) => el("td", { class: alignment(column) }, text))),
  );
  return renderTable(null, headings, body, { tabindex: 0, role: "group", "aria-label": label });
}

const createList = (title, items, kind = "") =>
  items.length > 0 &&
  el("div", { class: `notice ${kind}` }, el("b", {}, title), el("ul", {}, ...items.map(item => el("li", {}, item))));

const createCommandAdvice = (advice, commands) => [
  el("p", { class: "notice warning" }, advice),
  el("pre", { tabindex: 0, role: "group", "aria-label": "Commands" }, commands),
  toolRow(copyButton("Copy", () => commands)),
];

const importCommand = file =>
  `triplewire import ${quotePath(file.name)} --mapping ${MAPPING_FILE_NAME} --url ${quoteForShell(brokerUrl)}`;
const quotePath = name => quoteForShell(name.startsWith("-") ? `./${name}` : name);
const quoteForShell = text => (/^[\w./:-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** Send an update, and return its counts, or null if the user lacks a right for it. */
async function sendIfPermitted(update) {
  try {
    return await sendUpdate(update);
  } catch (error) {
    if (error.status === 403) return null;
    throw error;
  }
}
