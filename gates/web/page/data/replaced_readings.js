// The part of the import form that says how many stored readings a file would give another value.

import { selectRows } from "../api/broker.js";
import { el, pluralize } from "../ui/dom.js";

/** Add up the counts of some queries of a preview. Return null if the user may not read them. */
export async function countStoredReadings(queries, signal) {
  let count = 0;
  try {
    for (const query of queries) {
      const [row] = await selectRows(query, signal);
      count += Number(row.count.value);
    }
  } catch (error) {
    if (error.status === 403) return null;
    throw error;
  }
  return count;
}

/** Create the notice for the count of replaced readings, unless nothing is replaced. */
export function createReplacedReadingsNotice(count) {
  if (count === 0 || count === undefined) return null;
  const effect =
    count === null
      ? "You may not read the stored readings. The import replaces any that have the same sensor, property and time."
      : `The import gives ${pluralize(count, "stored reading")} another value, unit or time, and this page cannot undo that.`;
  return el("p", { class: "notice warning" }, `${effect} If the file is from another sensor, give it another name.`);
}
