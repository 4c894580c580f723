// Painting of many dots into pixels, which is much faster than drawing as many circles on a canvas.
//
// Where dots overlap, a pixel belongs to the dot of the highest rank, and among those to the nearest. So a dot keeps its
// color at its center, neither high nor low values cover the others, and the order of the dots has no effect. To that
// end, each pixel first holds the greatest claim on it: a number with a dot's rank, nearness and color, in that order.

const [RANK_SHIFT, NEARNESS_SHIFT] = [24, 8];
const COLOR_MASK = 2 ** NEARNESS_SHIFT - 1;

/** Picture to which dots of one size are added. */
export class DotRaster {
  constructor(width, height, radius) {
    Object.assign(this, { width, height, claims: new Uint32Array(width * height) });
    const reach = Math.floor(radius);
    this.dotPixels = [];
    for (let dy = -reach; dy <= reach; dy += 1) {
      for (let dx = -reach; dx <= reach; dx += 1) {
        const nearness = Math.ceil(radius ** 2 - dx ** 2 - dy ** 2);
        if (nearness > 0) this.dotPixels.push({ dx, dy, nearness: nearness << NEARNESS_SHIFT });
      }
    }
  }

  /** Add a dot at the pixel x, y. `rank` is below 64, and `colorIndex` below 256. */
  add(x, y, rank, colorIndex) {
    const { width, height, claims, dotPixels } = this;
    const rankAndColor = (rank << RANK_SHIFT) | colorIndex;
    for (let index = 0; index < dotPixels.length; index += 1) {
      const { dx, dy, nearness } = dotPixels[index];
      if (x + dx < 0 || x + dx >= width || y + dy < 0 || y + dy >= height) continue;
      const pixel = (y + dy) * width + x + dx;
      claims[pixel] = Math.max(claims[pixel], rankAndColor | nearness);
    }
  }

  /** Return the picture as ImageData, after which no dot can be added. `palette` has [red, green, blue] for each color. */
  finish(palette) {
    const { claims } = this;
    const colors = new Uint32Array(Uint8ClampedArray.from(palette.flatMap(color => [...color, 255])).buffer);
    for (let pixel = 0; pixel < claims.length; pixel += 1) {
      if (claims[pixel] !== 0) claims[pixel] = colors[claims[pixel] & COLOR_MASK];
    }
    return new ImageData(new Uint8ClampedArray(claims.buffer), this.width, this.height);
  }
}
