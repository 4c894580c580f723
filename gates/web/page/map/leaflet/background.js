// The background of a geographic map: tiles from the server in the broker's settings, or else the coastlines that are
// bundled with the page.

import { mapSettings } from "../../api/settings.js";
import { onThemeChange } from "../../charts/colors.js";
import { el, setText } from "../../ui/dom.js";
import { Polygon, SVG, TileLayer } from "../../vendor/leaflet.js";

const MAX_COASTLINE_ZOOM = 8; // beyond this, the coarse coastlines would put harbors into the sea
const [COUNTRY_ZOOM, STREET_ZOOM] = [4, 15];
const RETRY_INTERVAL_MS = 60_000;
const FAILURE_NOTICE = "The background could not be loaded";

function isDarkTheme() {
  const { theme } = document.documentElement.dataset;
  return theme ? theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
}

export class Background {
  constructor(map) {
    this.map = map;
    this.failedTiles = new Set();
    const { tileUrl, attribution, attributionUrl: href } = mapSettings;
    this.notice = el("span", { class: "map-notice" });
    const credit = href ? el("a", { href, target: "_blank", rel: "noreferrer" }, attribution) : attribution;
    this.element = el(
      "span",
      { class: "map-credit" },
      this.notice,
      Boolean(tileUrl) && el("span", { class: "attribution" }, credit),
    );
    this.singlePlaceZoom = tileUrl ? STREET_ZOOM : COUNTRY_ZOOM;
    map.createPane("land").classList.add("land");
    if (tileUrl) this.addTiles();
  }

  addTiles() {
    const { tileUrl: lightUrl, darkTileUrl: darkUrl, maxZoom: maxNativeZoom } = mapSettings;
    const chooseUrl = () => (isDarkTheme() && darkUrl) || lightUrl;
    // The page sends no Referer, but OpenStreetMap requires one. The origin reveals no token or dashboard link.
    const options = { referrerPolicy: "strict-origin", maxNativeZoom, maxZoom: this.map.getMaxZoom() };
    this.tiles = new TileLayer(chooseUrl(), options).addTo(this.map);
    this.tiles.on("tileerror tileunload", ({ type, tile }) => {
      if (type === "tileerror") this.failedTiles.add(tile);
      else this.failedTiles.delete(tile);
    });
    this.tiles.on("load", () => this.update());
    const applyTheme = () => {
      this.tiles.setUrl(chooseUrl());
      this.map.getPane("tilePane").classList.toggle("inverted", isDarkTheme() && !darkUrl);
    };
    applyTheme();
    this.removeThemeListener = onThemeChange(applyTheme);
    // A display on a wall must recover without a user.
    this.retryTimer = setInterval(() => this.failedTiles.size > 0 && this.tiles.redraw(), RETRY_INTERVAL_MS);
  }

  /** Show the coastlines and the notice that suit the zoom and the state of the tiles. */
  update() {
    if (this.isDestroyed) return;
    const hasFailed = this.failedTiles.size > 0;
    const hasCoastlines = (!this.tiles || hasFailed) && this.map.getZoom() <= MAX_COASTLINE_ZOOM;
    this.isBlank = !this.tiles && !hasCoastlines;
    setText(this.notice, hasFailed ? FAILURE_NOTICE : "");
    this.map.getPane("land").hidden = !hasCoastlines;
    if (hasCoastlines) this.landLoading ??= this.addLand();
  }

  async addLand() {
    const { LAND } = await import("../../vendor/land.js");
    if (this.isDestroyed) return;
    const polygons = LAND.map(ring => [ring]);
    new Polygon(polygons, { renderer: new SVG({ pane: "land", padding: 1 }), interactive: false }).addTo(this.map);
  }

  destroy() {
    this.isDestroyed = true;
    this.removeThemeListener?.();
    clearInterval(this.retryTimer);
  }
}
