// The dialogs in which the viewer reads and confirms the update of a row's button.
//
// The update's author may want a part of it to go unnoticed. So each character is visible and in its logical order,
// line numbers tell a new line from a wrapped one, and the viewer cannot confirm text that has never been on screen.

import { shortName } from "../rdf/term_view.js";
import { plainValue } from "../rdf/terms.js";
import { confirmDialog } from "../ui/dialog.js";
import { button, el } from "../ui/dom.js";
import { formatNumber, limitText } from "../ui/format.js";

const MAX_UPDATE_CHARACTERS = 50_000;
// Characters without a glyph, spaces other than the usual one, and marks that are stacked high enough to cover a line
const INVISIBLE_CHARACTER = /([[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]--[ \t]]|(?<=\p{M}{2})\p{M})/v;

export const isRepeatedClick = event => event.detail > 1;

/**
 * Ask whether to run an update. Return { isConfirmed, isRemembered }. Throw if the update is too long to be read.
 *
 * @param rowValues [[heading, text], ...], as the table shows them.
 * @param mayRemember Whether to offer that the button runs without a question from now on.
 */
export async function confirmUpdate({ title, sparql, rowValues, mayRemember }) {
  if (sparql.length > MAX_UPDATE_CHARACTERS)
    throw new Error(`Its update has more than ${formatNumber(MAX_UPDATE_CHARACTERS)} characters, too many to check.`);
  const text = el("pre", { class: "whole-update", tabindex: 0 });
  for (const line of sparql.split(/\r\n?|\n/)) text.append(el("div", {}, revealCharacters(line)));
  const note = mayRemember
    ? "With this choice, a click sends the update at once, with all values of its row, including hidden columns. It asks again if the button, the tile or a choice above the tiles changes."
    : "This button asks each time, because a row's values could redirect its update.";
  const answer = askAboutRow(rowValues, mayRemember, {
    title: `Run “${title}”?`,
    content: [el("p", {}, "For this row, the button sends this update, with your rights:"), text],
    note: el("p", { class: "muted" }, note),
    action: "Run update", // not the title, which could be "Go back"
    onSubmit() {
      if (!hasBeenShown()) throw new Error("You have not seen the whole update. Scroll through it from its start.");
    },
  });
  const hasBeenShown = trackScrolling(text);
  return answer;
}

/** Ask whether to make the changes from `listRowChanges`. Return { isConfirmed, wantsUpdate }. */
export async function confirmChanges({ title, changes, rowValues }) {
  let wantsUpdate = false;
  const showUpdate = event => {
    if (isRepeatedClick(event)) return;
    wantsUpdate = true;
    list.closest("dialog").close();
  };
  const list = el("ul", { class: "row-changes muted" }, ...changes.map(renderChange));
  const answer = askAboutRow(rowValues, false, { title: `${title}?`, content: [list] });
  const form = list.closest("form");
  form.querySelector(".dialog-actions").prepend(button("Details", showUpdate, { class: "quiet show-update" }));
  const { isConfirmed } = await answer;
  return { isConfirmed, wantsUpdate };
}

/** Ask whether to run a named update with `values`, which are terms. Return { isConfirmed, isRemembered }. */
export function confirmCall({ title, name, values, rowValues, mayRemember }) {
  const renderValue = ([variable, term]) => el("li", {}, `${variable}: `, renderName(term));
  const list = el("ul", { class: "row-changes muted" }, ...Object.entries(values).map(renderValue));
  const introduction = el(
    "p",
    { class: "muted" },
    "Runs the broker's update ",
    el("strong", {}, name),
    " in your name.",
  );
  return askAboutRow(rowValues, mayRemember, { title: `${title}?`, content: [introduction, list] });
}

/** Open a dialog about a row, with the options of `confirmDialog` and a `note`. Return { isConfirmed, isRemembered }. */
async function askAboutRow(rowValues, mayRemember, { content, note, ...options }) {
  const values = renderRowValues(rowValues);
  const checkbox = el("input", { type: "checkbox" });
  const offer =
    mayRemember && el("label", { class: "remember-approval" }, checkbox, "Do not ask again for this button");
  const answer = confirmDialog({ action: "Confirm", ...options, content: [values, ...content, offer, note] });
  // The second half of the double click that opened the dialog must not confirm it.
  values.closest("form").addEventListener("click", event => isRepeatedClick(event) && event.preventDefault());
  const isConfirmed = await answer;
  return { isConfirmed, isRemembered: isConfirmed && checkbox.checked };
}

/** Render the short name of a term. It comes from the IRI, because other users can choose labels. */
function renderName(term) {
  const name = term.type === "uri" ? shortName(term.value) : plainValue(term);
  return el("bdi", { title: plainValue(term) }, revealCharacters(limitText(name)));
}

/** Describe a change. */
function renderChange({ isRemoval, subject, property, value }) {
  const statement = el("strong", {}, renderName(property), ...(value ? [": ", renderName(value)] : []));
  const [verb, preposition] = isRemoval ? ["Removes ", " from "] : ["Adds ", " to "];
  return el("li", {}, verb, statement, preposition, renderName(subject));
}

/** Render [[heading, text], ...] as a list. */
export function renderRowValues(rowValues) {
  const terms = rowValues.flatMap(([heading, value]) => [
    el("dt", {}, limitText(heading)),
    el("dd", {}, revealCharacters(limitText(value))),
  ]);
  return el("dl", { class: "row-values" }, ...terms);
}

/** Render a text, with the code point in place of each invisible character. */
function revealCharacters(text) {
  const element = el("span");
  text.split(INVISIBLE_CHARACTER).forEach((part, index) => {
    const codePoint = index % 2 && part.codePointAt(0).toString(16).toUpperCase().padStart(4, "0");
    element.append(codePoint ? el("mark", {}, `U+${codePoint}`) : part);
  });
  return element;
}

/** Return a function that says whether each part of an element has been in its dialog's view. */
function trackScrolling(element) {
  const dialog = element.closest("dialog");
  let shownHeight = 0; // from the element's top, without a gap
  const measure = () => {
    const [view, { top, height }] = [dialog.getBoundingClientRect(), element.getBoundingClientRect()];
    if (view.top - top <= shownHeight) shownHeight = Math.max(shownHeight, view.bottom - top);
    return shownHeight >= height;
  };
  dialog.addEventListener("scroll", measure);
  dialog.scrollTop = 0; // the browser has scrolled to the element that has the focus
  measure();
  return measure;
}
