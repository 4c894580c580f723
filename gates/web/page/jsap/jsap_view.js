// The JSAP tab: a form for each update and query of an application profile. Requests always go to the broker that
// served this page, whichever host the profile names.

import { emptyState, fileButton } from "../ui/controls.js";
import { button, el, pluralize, statusLine } from "../ui/dom.js";
import { loadValue, saveValue } from "../ui/storage.js";
import { EXAMPLE_PROFILE } from "./example_profile.js";
import { MAX_PROFILE_BYTES, parseProfile } from "./jsap.js";
import { createQueryCard, createUpdateCard } from "./jsap_form.js";

export function createJsapView() {
  const status = statusLine("profile-status");
  const actions = el("div", { class: "tools" });
  const content = el("div", { id: "forms" });
  let queryCards = [];
  const createOpenButton = style =>
    fileButton("Open profile", { id: "jsap-file", accept: ".jsap,.json,application/json", class: style }, ([file]) =>
      openProfile(file),
    );
  const replaceQueryCards = cards => {
    for (const card of queryCards) card.destroy();
    queryCards = cards;
  };
  const showIntroduction = () => {
    replaceQueryCards([]);
    status.show("");
    actions.replaceChildren();
    content.replaceChildren(
      el(
        "div",
        { class: "card" },
        emptyState(
          "FileJson",
          "Run an application profile",
          "A JSON SPARQL Application Profile (.jsap) names an application's queries and updates, and their parameters. " +
            "Open or drop one to get a form for each. The forms use this broker, whichever host the profile names.",
          createOpenButton("primary"),
          button("Try an example", () => openProfile(new File([JSON.stringify(EXAMPLE_PROFILE)], "example.jsap"))),
        ),
      ),
    );
  };
  const closeProfile = () => {
    saveValue("profile", null);
    saveValue("values", null);
    showIntroduction();
    content.querySelector("button").focus();
  };
  const showProfile = ({ name, text }) => {
    const { updates, queries, namespaces } = parseProfile(text);
    replaceQueryCards(queries.map(entry => createQueryCard(entry, namespaces)));
    actions.replaceChildren(button("Close profile", closeProfile, { class: "quiet" }), createOpenButton(null));
    content.replaceChildren();
    if (updates.length) {
      content.append(
        el("h3", {}, "Updates"),
        el("div", { class: "card-grid" }, ...updates.map(entry => createUpdateCard(entry, namespaces))),
      );
    }
    if (queries.length) content.append(el("h3", {}, "Queries"), ...queryCards.map(card => card.element));
    status.show(
      `${name}: ${pluralize(updates.length, "update")}, ${queries.length} ${queries.length === 1 ? "query" : "queries"}`,
    );
  };
  const openProfile = async file => {
    try {
      if (file.size > MAX_PROFILE_BYTES) throw new Error(`${file.name} is larger than ${MAX_PROFILE_BYTES} bytes`);
      const profileFile = { name: file.name, text: await file.text() };
      parseProfile(profileFile.text); // an invalid file must not clear the saved values
      if (loadValue("profile")?.text !== profileFile.text) saveValue("values", null); // they belong to another profile
      showProfile(profileFile);
      saveValue("profile", profileFile);
    } catch (error) {
      status.show(error.message, true);
    }
  };
  showIntroduction();
  if (loadValue("profile")) {
    try {
      showProfile(loadValue("profile"));
    } catch {
      /* it was saved by another version of the page */
    }
  }
  const element = el(
    "div",
    { class: "view jsap-view" },
    el("div", { class: "view-header" }, el("h2", {}, "JSAP"), status.element, el("span", { class: "spacer" }), actions),
    content,
  );
  return {
    id: "jsap",
    title: "JSAP",
    icon: "FileJson",
    element,
    openProfile,
    onShow: () => queryCards.forEach(card => card.resume()),
    onHide: () => queryCards.forEach(card => card.suspend()),
  };
}
