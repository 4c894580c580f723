// Updates that the user may send again after their response was lost.
//
// An update keeps its idempotency key until the broker has answered, also across a reload. So sending the same text
// again cannot apply it twice.

import { sendUpdate } from "../api/broker.js";
import { randomHex } from "../dashboards/random_hex.js";
import { clearVocabularyCache } from "../editor/dataset_vocabulary.js";
import { clearLabelCache } from "../rdf/labels.js";
import { loadWindowValue, saveWindowValue } from "../ui/storage.js";

const STORAGE_KEY = "unconfirmed-updates";
const MAX_UNCONFIRMED_UPDATES = 20;
const KEY_LIFETIME_MS = 24 * 3_600_000; // for which a broker remembers a key by default
const REPLAY_NOTE = "The first attempt had arrived, so the update was not applied again.";
const UNSAFE_MESSAGE =
  "Not sent: the first attempt may have been applied, and this broker cannot tell. Check the data. " +
  "Sending the update again now applies it in any case.";

let attemptsByRequest = null; // JSON of the text and the dataset -> { key, sentAt }

/** Send an update like `sendUpdate`. If an equal one has got no response, repeat that one. */
export async function sendRepeatableUpdate(sparql, graphs = {}) {
  attemptsByRequest ??= new Map(loadWindowValue(STORAGE_KEY));
  const request = JSON.stringify([sparql, graphs]);
  const earlierAttempt = attemptsByRequest.get(request);
  if (earlierAttempt && !(await isRecognized(earlierAttempt))) {
    setAttempt(request, null);
    throw new Error(UNSAFE_MESSAGE);
  }
  const attempt = earlierAttempt ?? { key: randomHex(16), sentAt: Date.now() };
  setAttempt(request, attempt); // first, because the user may reload the page while it waits
  try {
    const outcome = await sendUpdate(sparql, graphs, attempt.key);
    setAttempt(request, null);
    clearVocabularyCache();
    clearLabelCache();
    return earlierAttempt && outcome.isReplayed
      ? { ...outcome, message: `${outcome.message}. ${REPLAY_NOTE}` }
      : outcome;
  } catch (error) {
    if (error.mayBeApplied) throw describeUnconfirmed(error);
    if (!earlierAttempt) setAttempt(request, null);
    throw error;
  }
}

/** Return whether the broker would recognize the key of an attempt. One with a remote store ignores keys. */
async function isRecognized({ sentAt }) {
  if (Date.now() - sentAt > KEY_LIFETIME_MS) return false;
  try {
    const { added } = await sendUpdate("INSERT DATA {}");
    return added !== undefined;
  } catch (error) {
    throw describeUnconfirmed(error);
  }
}

function describeUnconfirmed(error) {
  error.message = `The update may or may not have been applied: ${error.reason}. You can safely try again.`;
  return error;
}

function setAttempt(request, attempt) {
  attemptsByRequest.delete(request);
  if (attempt) attemptsByRequest.set(request, attempt);
  if (attemptsByRequest.size > MAX_UNCONFIRMED_UPDATES) attemptsByRequest.delete(attemptsByRequest.keys().next().value);
  const isSaved = attemptsByRequest.size > 0 && saveWindowValue(STORAGE_KEY, [...attemptsByRequest]);
  if (!isSaved) saveWindowValue(STORAGE_KEY, null);
}
