// A <textarea> turns each line end into "\n", although the user has not touched it.

const LINE_END = /\r\n|\r|\n/g;

/** Give an edited text the line ends of its original. A new line gets the end of the line in which it was started. */
export function restoreLineEnds(original, edited) {
  const ends = original.match(LINE_END);
  if (ends === null) return edited;
  const [oldLines, lines] = [original.split(LINE_END), edited.split(LINE_END)];
  const firstChanged = lines.findIndex((line, index) => line !== oldLines[index]);
  const unchangedCount = firstChanged < 0 ? lines.length : firstChanged;
  // The lines before the first change are counted from the start, and the others from the end.
  const shift = oldLines.length - lines.length;
  const findEnd = index =>
    ends[index < unchangedCount ? index : Math.max(unchangedCount, index + shift)] ?? ends.at(-1);
  return lines.map((line, index) => (index < lines.length - 1 ? line + findEnd(index) : line)).join("");
}
