// The questions of an import: what the file does not prove, although it can change a stored value or time.

import { button, el } from "../ui/dom.js";
import { LOCAL_TIME_ZONE } from "../ui/format.js";

/** Create the notice for one of a preview's `doubts`. `correct` is called with the corrections of the chosen answer. */
export function createDoubtNotice({ subject, question, answers }, correct) {
  const choices = subject === "zone" ? listZoneAnswers(answers) : answers;
  const buttons = choices.map(({ meaning, corrections }) => button(meaning, () => correct(corrections)));
  const advice = { zone: "Or enter another time zone.", values: "Or tick the columns of values." }[subject];
  return el(
    "div",
    { class: "notice warning import-doubt", role: "group", "aria-label": "Question" },
    el("p", {}, `${question[0].toUpperCase()}${question.slice(1)}:`),
    el("div", { class: "tools" }, ...buttons, advice),
  );
}

function listZoneAnswers([inUtc]) {
  const local = { meaning: `in ${LOCAL_TIME_ZONE}, as on this device`, corrections: { zone: LOCAL_TIME_ZONE } };
  return LOCAL_TIME_ZONE === "UTC" ? [inUtc] : [local, inUtc];
}
