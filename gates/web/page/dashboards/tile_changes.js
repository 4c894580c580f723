// Changes to the tiles of a dashboard that the user can repeat after the broker's response was lost.

import { checkDashboard } from "./dashboard_check.js";

/** Return a tile's definition as it is saved. An invalid one is returned unchanged, and refused when it is saved. */
export function normalizeTile(definition) {
  const { dashboard, errors } = checkDashboard({ title: "Any", tiles: [definition] });
  return errors.length ? definition : dashboard.tiles[0];
}

/** Return a function `(dashboard, tile)` for one dialog. It appends the tile, or replaces that of its previous call. */
export function createTileAdder() {
  let lastAttempt = null;
  return (dashboard, tile) => {
    const { tiles } = dashboard;
    const isOwn = (other, index) =>
      lastAttempt && index >= lastAttempt.index && JSON.stringify(other) === lastAttempt.json;
    const ownIndex = tiles.findIndex(isOwn);
    const index = ownIndex < 0 ? tiles.length : ownIndex;
    lastAttempt = { index, json: JSON.stringify(normalizeTile(tile)) };
    return { ...dashboard, tiles: tiles.toSpliced(index, 1, tile) };
  };
}
