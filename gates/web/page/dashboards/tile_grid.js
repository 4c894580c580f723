// The tiles of one dashboard. A tile keeps its subscription when it is moved or resized, and when others change.

import { queryParameters } from "../query/query_route.js";
import { el } from "../ui/dom.js";
import { navigate } from "../ui/router.js";
import { showToast } from "../ui/toast.js";
import { DialogEdit } from "./dialog_edit.js";
import { CONFLICT_MESSAGE, contentKey, createTileSaver, findTile } from "./tile_changes.js";
import { Tile } from "./tile.js";
import { editTile } from "./tile_dialog.js";
import { enableMoving, enableResizing } from "./tile_dragging.js";

/** Grid of live tiles. */
export class TileGrid {
  /**
   * @param callbacks `onStateChange()` is called when the state of a tile changes. `editDashboard(change)` must
   *   replace the latest version by `change(dashboard)`, and return a promise. Without it, the grid is read-only.
   */
  constructor({ onStateChange, editDashboard }) {
    this.onStateChange = onStateChange;
    this.editDashboard = editDashboard;
    this.tiles = [];
    this.element = el("div", { class: `tile-grid${editDashboard ? " editable" : ""}` });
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
    if (this.editDashboard) {
      enableMoving(tile, target =>
        this.move(
          tile,
          this.tiles.findIndex(({ element }) => element === target),
        ),
      );
      enableResizing(tile, this.element, (original, resized) => this.resize(tile, original, resized));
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
    if (!this.editDashboard) return viewerActions;
    return [
      ["Pencil", "Edit", () => this.edit(tile)],
      ...viewerActions,
      index > 0 && ["ArrowLeft", "Move earlier", () => this.move(tile, index - 1)],
      index < this.tiles.length - 1 && ["ArrowRight", "Move later", () => this.move(tile, index + 1)],
      ["Trash2", "Remove", () => this.remove(tile)],
    ];
  }

  edit(tile) {
    editTile(
      "Edit tile",
      tile.definition,
      createTileSaver(this.editDashboard, tile.definition, this.tiles.indexOf(tile)),
    );
  }

  move(tile, newIndex) {
    this.changeTile(tile, (definitions, index) =>
      definitions.toSpliced(index, 1).toSpliced(newIndex, 0, definitions[index]),
    );
  }

  /** Save the dimensions that the user has changed, unless another editor has changed them too. */
  resize(tile, original, resized) {
    const edit = new DialogEdit(original, "Drag again");
    this.changeTile(tile, (definitions, index) => {
      const latest = definitions[index];
      return definitions.with(index, { ...latest, ...edit.merge(["width", "height"], resized, latest) });
    });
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
      await this.editDashboard(dashboard => ({ ...dashboard, tiles: edit(dashboard.tiles) }));
      return true;
    } catch (error) {
      for (const tile of this.tiles) tile.setSize(tile.definition);
      showToast(error.message);
      return false;
    }
  }
}
