// What the Query view shows in place of empty results.

import { emptyState } from "../ui/controls.js";

/** Create the placeholder for a QueryResults without rows. */
export function createNoRowsPlaceholder() {
  return emptyState("Inbox", "No rows", "Nothing matches this query at the moment.");
}
