// Changes to the list of a dashboard's tiles.
//
// A change is applied to the latest saved version, which another editor may have changed. So it finds its tile by the
// tile's content, and the position only decides among equal tiles.

import { checkDashboard } from "./dashboard_check.js";
import { DialogEdit } from "./dialog_edit.js";

export const CONFLICT_MESSAGE = "Someone else has changed or removed this tile in the meantime.";

export const contentKey = ({ width, height, ...content }) => JSON.stringify(content);

/** Return the position of a tile's definition, preferring `expectedIndex`, or -1. */
export function findTile(definitions, definition, expectedIndex) {
  const keys = definitions.map(contentKey);
  return keys[expectedIndex] === contentKey(definition) ? expectedIndex : keys.indexOf(contentKey(definition));
}

/** Return a tile's definition as it is saved. An invalid one is returned unchanged, and refused when it is saved. */
function normalizeTile(definition) {
  const { dashboard, errors } = checkDashboard({ title: "Any", tiles: [definition] });
  return errors.length ? definition : dashboard.tiles[0];
}

/**
 * Return the function with which a dialog saves a new tile, or a new version of the `original` at `position`.
 *
 * If another editor has changed that tile's content meanwhile, both versions are kept.
 *
 * @param editDashboard Must replace the latest version by the result of the function that it gets.
 */
export function createTileSaver(editDashboard, original = null, position = Infinity) {
  const edit = new DialogEdit(original);
  let knowsOfConflict = false;
  const place = (tiles, tile) => {
    const index = edit.base ? findTile(tiles, edit.base, position) : -1;
    if (index >= 0) return tiles.with(index, { ...tile, ...edit.merge(["width", "height"], tile, tiles[index]) });
    if (edit.base && !knowsOfConflict) {
      knowsOfConflict = true;
      throw new Error(`${CONFLICT_MESSAGE} Save again to add your version as a separate tile.`);
    }
    position = Math.min(position + 1, tiles.length);
    return tiles.toSpliced(position, 0, tile);
  };
  return definition => {
    const tile = normalizeTile(definition);
    return edit.save(tile, () => editDashboard(dashboard => ({ ...dashboard, tiles: place(dashboard.tiles, tile) })));
  };
}
