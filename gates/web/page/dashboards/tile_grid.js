// The tiles of one dashboard. A tile keeps its subscription when it is moved or resized, and when others change.
//
// An edit is applied to the latest saved version, which another editor may have changed. So an edit finds its tile by
// the tile's content, and the position only decides among equal tiles.

import { queryParameters } from "../query/query_route.js";
import { el } from "../ui/dom.js";
import { navigate } from "../ui/router.js";
import { showToast } from "../ui/toast.js";
import { normalizeTile } from "./tile_changes.js";
import { Tile } from "./tile.js";
import { editTile } from "./tile_dialog.js";
import { enableMoving, enableResizing } from "./tile_dragging.js";

const CONFLICT_MESSAGE = "Someone else has changed or removed this tile in the meantime.";

const contentKey = ({ width, height, ...content }) => JSON.stringify(content);

/** Return the position of a tile's definition, preferring `expectedIndex`, or -1. */
function findTile(definitions, definition, expectedIndex) {
  const keys = definitions.map(contentKey);
  return keys[expectedIndex] === contentKey(definition) ? expectedIndex : keys.indexOf(contentKey(definition));
}

/** Return an object with the `width` and the `height` of `size`, as far as they differ from those of a definition. */
function listResized(definition, size) {
  const names = ["width", "height"].filter(name => size[name] !== definition[name]);
  return Object.fromEntries(names.map(name => [name, size[name]]));
}

/** Grid of live tiles. */
export class TileGrid {
  /**
   * @param callbacks `onStateChange()` is called when the state of a tile changes. `editTiles(edit)` must replace the
   *   latest list of definitions by `edit(definitions)`, and return a promise. Without it, the grid is read-only.
   */
  constructor({ onStateChange, editTiles }) {
    this.onStateChange = onStateChange;
    this.editTiles = editTiles;
    this.tiles = [];
    this.element = el("div", { class: `tile-grid${editTiles ? " editable" : ""}` });
  }

  /** Show tiles. The new ones load at the next call of `select`. */
  show(definitions) {
    const unusedTiles = new Set(this.tiles);
    const focused = this.element.contains(document.activeElement) ? document.activeElement : null;
    this.tiles = definitions.map(definition => {
      const tile =
        [...unusedTiles].find(candidate => contentKey(candidate.definition) === contentKey(definition)) ??
        this.createTile(definition);
      unusedTiles.delete(tile);
      tile.definition = definition;
      tile.setSize(definition);
      return tile;
    });
    for (const tile of unusedTiles) tile.destroy();
    this.tiles.forEach(({ element, content }, index) => {
      if (this.element.children[index] === element) return;
      this.element.insertBefore(element, this.element.children[index] ?? null);
      content.display.refresh(); // moving a table has reset its scroll position
    });
    focused?.focus();
    this.onStateChange();
  }

  /** Make all tiles follow a selection, as in bindings.js. */
  select(selection) {
    for (const { content } of this.tiles) content.select(selection);
  }

  createTile(definition) {
    const tile = new Tile(definition, () => this.listActions(tile), this.onStateChange);
    if (this.editTiles) {
      enableMoving(tile, target =>
        this.move(
          tile,
          this.tiles.findIndex(({ element }) => element === target),
        ),
      );
      enableResizing(tile, size => {
        const resized = listResized(tile.definition, size);
        this.changeTile(tile, (definitions, index) => definitions.with(index, { ...definitions[index], ...resized }));
      });
    }
    return tile;
  }

  listActions(tile) {
    const index = this.tiles.indexOf(tile);
    const { error, hasData, sparql } = tile.content;
    const viewerActions = [
      error && ["RefreshCw", "Try again", () => tile.restart()],
      !tile.isEnlarged && ["Maximize", "Enlarge", () => tile.setEnlarged(true)],
      hasData && !error && ["Download", "Save as CSV", () => tile.downloadCsv()],
      sparql && [
        "SquareTerminal",
        "Open in Query",
        () => navigate("query", queryParameters({ ...tile.definition, sparql, isLive: true })),
      ],
    ];
    if (!this.editTiles) return viewerActions;
    return [
      ["Pencil", "Edit", () => this.edit(tile)],
      ...viewerActions,
      index > 0 && ["ArrowLeft", "Move earlier", () => this.move(tile, index - 1)],
      index < this.tiles.length - 1 && ["ArrowRight", "Move later", () => this.move(tile, index + 1)],
      ["Trash2", "Remove", () => this.remove(tile)],
    ];
  }

  /** Let the user edit a tile. If another editor has changed its content meanwhile, both versions are kept. */
  edit(tile) {
    const [original, originalIndex] = [tile.definition, this.tiles.indexOf(tile)];
    let knownSize = original; // as far as the user has been told
    let knowsOfConflict = false;
    let lastAttempt = original; // it may have been saved although the broker's response was lost
    const replace = (definitions, edited) => {
      const indexes = [original, lastAttempt].map(definition => findTile(definitions, definition, originalIndex));
      const index = indexes.find(candidate => candidate >= 0);
      if (index === undefined) {
        if (knowsOfConflict) return definitions.toSpliced(originalIndex + 1, 0, (lastAttempt = normalizeTile(edited)));
        knowsOfConflict = true;
        throw new Error(`${CONFLICT_MESSAGE} Save again to add your version as a separate tile.`);
      }
      const latest = definitions[index];
      const resized = listResized(original, edited);
      const contested = Object.keys(resized).find(name => ![knownSize[name], edited[name]].includes(latest[name]));
      if (contested) {
        knownSize = latest;
        throw new Error(`Someone else has set the ${contested} to ${latest[contested]}. Save again to replace that.`);
      }
      lastAttempt = normalizeTile(edited);
      return definitions.with(index, { ...edited, width: latest.width, height: latest.height, ...resized });
    };
    editTile("Edit tile", original, edited => this.editTiles(definitions => replace(definitions, edited)));
  }

  move(tile, newIndex) {
    this.changeTile(tile, (definitions, index) =>
      definitions.toSpliced(index, 1).toSpliced(newIndex, 0, definitions[index]),
    );
  }

  async remove(tile) {
    const index = this.tiles.indexOf(tile);
    const undo = () => this.tryEdit(definitions => definitions.toSpliced(index, 0, tile.definition));
    if (await this.changeTile(tile, (definitions, position) => definitions.toSpliced(position, 1)))
      showToast(`Removed “${tile.definition.title}”.`, ["Undo", undo]);
  }

  /** Replace the definitions by `change(definitions, index of the tile)`, and return whether that worked. */
  changeTile(tile, change) {
    const expectedIndex = this.tiles.indexOf(tile);
    return this.tryEdit(definitions => {
      const index = findTile(definitions, tile.definition, expectedIndex);
      if (index < 0) throw new Error(CONFLICT_MESSAGE);
      return change(definitions, index);
    });
  }

  async tryEdit(edit) {
    try {
      await this.editTiles(edit);
      return true;
    } catch (error) {
      for (const tile of this.tiles) tile.setSize(tile.definition);
      showToast(error.message);
      return false;
    }
  }
}
