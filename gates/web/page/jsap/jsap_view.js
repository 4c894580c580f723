// The JSAP tab: a form for each update and query of an application profile. Requests always go to the broker that
// served this page, whichever host the profile names.

import { describeProfile } from "../api/broker.js";
import { emptyState, fileButton } from "../ui/controls.js";
import { button, el, pluralize, statusLine, toolRow, viewHeader } from "../ui/dom.js";
import { loadDraft, saveDraft } from "../ui/storage.js";
import { decodeText } from "../ui/text_decoding.js";
import { EXAMPLE_PROFILE } from "./example_profile.js";
import { createQueryCard, createUpdateCard } from "./jsap_form.js";

const MAX_PROFILE_BYTES = 4 * 1024 * 1024; // as in the broker
const FILE_OPTIONS = { accept: ".jsap,.json,.ysap,.yaml,.yml", multiple: true };

/** Return the texts of a saved profile's files by name, or null. */
const toFiles = saved => saved && { ...saved.includes, [saved.name]: saved.text };

const areSameFiles = (a, b) => b && Object.keys({ ...a, ...b }).every(name => a[name] === b[name]);

async function readFile(file) {
  if (file.size > MAX_PROFILE_BYTES) throw new Error(`${file.name} is larger than 4 MiB`);
  return [file.name, decodeText(await file.arrayBuffer())];
}

export function createJsapView() {
  const status = statusLine("profile-status");
  const includeOffer = toolRow();
  const actions = toolRow();
  const content = el("div", { id: "forms" });
  let queryCards = [];
  let unreadFiles = toFiles(loadDraft("profile")); // the broker reads a saved profile when the tab is first shown
  let openingCount = 0;
  const createOpenButton = style =>
    fileButton("Open profile", { id: "jsap-file", ...FILE_OPTIONS, class: style }, files => openProfile(files));
  const replaceQueryCards = cards => {
    for (const card of queryCards) card.destroy();
    queryCards = cards;
  };
  const showIntroduction = () => {
    replaceQueryCards([]);
    status.show("");
    includeOffer.replaceChildren();
    actions.replaceChildren();
    content.replaceChildren(
      el(
        "div",
        { class: "card" },
        emptyState(
          "FileJson",
          "Run an application profile",
          "A JSON SPARQL Application Profile (.jsap) names an application's queries and updates, and their parameters. " +
            "Open or drop one, with the files that it includes, to get a form for each. " +
            "The forms use this broker, whichever host the profile names.",
          createOpenButton("primary"),
          button("Try an example", () => openProfile([], { "example.jsap": JSON.stringify(EXAMPLE_PROFILE) })),
        ),
      ),
    );
  };
  const closeProfile = () => {
    openingCount += 1;
    saveDraft("profile", null);
    saveDraft("values", null);
    showIntroduction();
    content.querySelector("button").focus();
  };
  const showProfile = (files, { name, updates, queries }) => {
    const { [name]: text, ...includes } = files;
    // The saved values include the defaults, which any of the files can have changed.
    const values = (areSameFiles(files, toFiles(loadDraft("profile"))) && loadDraft("values")) || {};
    // Both are saved together, because another window may have saved another profile.
    const save = () => {
      saveDraft("profile", { name, text, includes });
      saveDraft("values", values);
    };
    const saveValues = (key, formValues) => {
      values[key] = formValues;
      save();
    };
    const profile = { files, values, saveValues };
    save();
    replaceQueryCards(queries.map(entry => createQueryCard(entry, profile)));
    actions.replaceChildren(button("Close profile", closeProfile, { class: "quiet" }), createOpenButton(null));
    content.replaceChildren();
    if (updates.length) {
      content.append(
        el("h3", {}, "Updates"),
        el("div", { class: "card-grid" }, ...updates.map(entry => createUpdateCard(entry, profile))),
      );
    }
    if (queries.length) content.append(el("h3", {}, "Queries"), ...queryCards.map(card => card.element));
    status.show(
      `${name}: ${pluralize(updates.length, "update")}, ${queries.length} ${queries.length === 1 ? "query" : "queries"}`,
    );
  };
  /** Show the profile in `newFiles` and `knownFiles`, which has texts by name. Return whether that worked. */
  const openProfile = async (newFiles, knownFiles = {}) => {
    const opening = (openingCount += 1);
    const files = { ...knownFiles };
    unreadFiles = null;
    includeOffer.replaceChildren();
    status.show("Reading the profile…");
    try {
      for (const [name, text] of await Promise.all(newFiles.map(readFile))) files[name] = text;
      const description = await describeProfile(files);
      if (opening !== openingCount) return true;
      if (description.updates.length + description.queries.length === 0)
        throw new Error(`${description.name} has no updates and no queries`);
      showProfile(files, description);
      return true;
    } catch (error) {
      if (opening !== openingCount) return true;
      status.show(error.message, true);
      if (error.code === "missing_include") {
        const options = { id: "jsap-includes", ...FILE_OPTIONS, class: "primary" };
        includeOffer.append(fileButton("Add included files", options, added => openProfile(added, files)));
      }
      return false;
    }
  };
  const onShow = async () => {
    for (const card of queryCards) card.resume();
    const files = unreadFiles;
    if (files && !(await openProfile([], files))) unreadFiles = files;
  };
  showIntroduction();
  const element = el(
    "div",
    { class: "view jsap-view" },
    viewHeader(el("h2", {}, "JSAP"), status.element, includeOffer, el("span", { class: "spacer" }), actions),
    content,
  );
  return {
    id: "jsap",
    title: "JSAP",
    icon: "FileJson",
    element,
    openProfile,
    onShow,
    onHide: () => queryCards.forEach(card => card.suspend()),
  };
}
