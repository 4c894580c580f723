// The questions of an import: what the file does not prove, although it can change a stored value or time.

import { button, el, pluralize, toolRow } from "../ui/dom.js";
import { LOCAL_TIME_ZONE } from "../ui/format.js";
import { createRoleControls } from "./column_roles.js";

/** Create the notice for one of a preview's `doubts`. `correct` is called with the corrections of the chosen answer. */
export function createDoubtNotice(doubt, correct) {
  const { subject, question, answers } = doubt;
  const sentence = `${question[0].toUpperCase()}${question.slice(1)}`;
  if (subject === "roles") return createNotice(`${sentence}.`, ...createRoleControls(doubt, correct));
  const choices = subject === "zone" ? listZoneAnswers(answers) : answers;
  const buttons = choices.map(({ meaning, corrections }) => button(meaning, () => correct(corrections)));
  const advice = subject.startsWith("zone") && "Or enter another time zone.";
  return createNotice(`${sentence}:`, toolRow(...buttons, advice));
}

/** Create the question whether a sensor with a guessed name is the one that already has `count` other readings. */
export const createSharedSensorNotice = (name, count, accept) =>
  createNotice(
    `The name of the sensor “${name}” is a guess, and it already has ${pluralize(count, "reading")} from elsewhere.`,
    toolRow(button("It is the same sensor", accept), "Or enter another sensor name."),
  );

const nameReading = iri => decodeURIComponent(iri.replace(/^.*?\/observation\//, ""));

/** Create the question about the `count` readings that the file has stored with other answers. The count may be null. */
export const createEarlierImportNotice = ({ count, example }, choose) =>
  createNotice(
    `This file was imported before with other answers, and ${count ? pluralize(count, "reading") : "any readings"} from then, such as ${nameReading(example)}, would stay beside the new ones.`,
    toolRow(
      button("Replace them", () => choose("replace")),
      button("Keep both", () => choose("keep")),
      "Keep both only if the answers read other columns, lists or sheets.",
    ),
  );

const createNotice = (question, ...controls) =>
  el(
    "div",
    { class: "notice warning import-doubt", role: "group", "aria-label": "Question" },
    el("p", {}, question),
    ...controls,
  );

function listZoneAnswers([proposed]) {
  const local = { meaning: `in ${LOCAL_TIME_ZONE}, as on this device`, corrections: { zone: LOCAL_TIME_ZONE } };
  return proposed.corrections.zone === LOCAL_TIME_ZONE ? [proposed] : [local, proposed];
}
