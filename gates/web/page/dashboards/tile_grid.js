// The tiles of one dashboard. A tile keeps its subscription when it is moved or resized, and when others change.

import { queryParameters } from "../query/query_route.js";
import { el } from "../ui/dom.js";
import { navigate } from "../ui/router.js";
import { showToast } from "../ui/toast.js";
import { Tile } from "./tile.js";
import { editTile } from "./tile_dialog.js";
import { enableMoving, enableResizing } from "./tile_dragging.js";

const contentKey = ({ title, sparql, history, view, options }) =>
  JSON.stringify([title, sparql, history, view, options]);

/** Grid of live tiles. */
export class TileGrid {
  /**
   * @param callbacks `onStateChange()` is called when the state of a tile's results changes. `editTiles(edit)` must
   *   replace the list of definitions by `edit(definitions)`, save it, and call `show`. Without it, the grid is read-only.
   */
  constructor({ onStateChange, editTiles }) {
    this.onStateChange = onStateChange;
    this.editTiles = editTiles;
    this.tiles = [];
    this.element = el("div", { class: `tile-grid${editTiles ? " editable" : ""}` });
  }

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
    this.element.replaceChildren(...this.tiles.map(({ element }) => element));
    for (const { display } of this.tiles) display.refresh(); // moving a table has reset its scroll position
    focused?.focus();
    this.onStateChange();
  }

  createTile(definition) {
    const tile = new Tile(definition, () => this.listActions(tile));
    tile.results.addEventListener("state", this.onStateChange);
    if (this.editTiles) {
      enableMoving(tile, target =>
        this.move(
          tile,
          this.tiles.findIndex(({ element }) => element === target),
        ),
      );
      enableResizing(tile, size =>
        this.tryEdit(definitions => definitions.with(this.tiles.indexOf(tile), { ...tile.definition, ...size })),
      );
    }
    return tile;
  }

  listActions(tile) {
    const index = this.tiles.indexOf(tile);
    const viewerActions = [
      tile.results.error && ["RefreshCw", "Try again", () => tile.start()],
      tile.definition.sparql && [
        "SquareTerminal",
        "Open in Query",
        () => navigate("query", queryParameters({ ...tile.definition, isLive: true })),
      ],
    ];
    if (!this.editTiles) return viewerActions;
    return [
      ["Pencil", "Edit", () => editTile("Edit tile", tile.definition, edited => this.replace(tile, edited))],
      ...viewerActions,
      index > 0 && ["ArrowLeft", "Move earlier", () => this.move(tile, index - 1)],
      index < this.tiles.length - 1 && ["ArrowRight", "Move later", () => this.move(tile, index + 1)],
      ["Trash2", "Remove", () => this.remove(tile)],
    ];
  }

  /** Replace a tile's definition. If another window has removed the tile in the meantime, add it again. */
  replace(tile, edited) {
    const index = this.tiles.indexOf(tile);
    this.editTiles(definitions => (index < 0 ? [...definitions, edited] : definitions.with(index, edited)));
  }

  move(tile, newIndex) {
    this.tryEdit(definitions =>
      definitions.toSpliced(this.tiles.indexOf(tile), 1).toSpliced(newIndex, 0, tile.definition),
    );
  }

  remove(tile) {
    const index = this.tiles.indexOf(tile);
    const undo = () => this.tryEdit(definitions => definitions.toSpliced(index, 0, tile.definition));
    showToast(`Removed “${tile.definition.title}”.`, ["Undo", undo]);
    this.tryEdit(definitions => definitions.filter((_, position) => position !== index));
  }

  tryEdit(edit) {
    try {
      this.editTiles(edit);
    } catch (error) {
      showToast(error.message);
    }
  }
}
