// The titles of the columns of a tile's table.

const ABBREVIATION = /^(id|iri|url|[a-z]{1,2}\d+)$/; // such as co2 and pm10

/** Parse the option `columnTitles`, such as "since: Empty since; n: Bikes", into a map from variables to titles. */
export function parseColumnTitles(text = "") {
  const entries = text.split(";").map(entry => /^[?$]?([^\s:]+)\s*:\s*(.+)/s.exec(entry.trim()));
  return new Map(entries.filter(Boolean).map(([, name, title]) => [name, title]));
}

/** Turn the name of a variable into a title: "Empty since" for emptySince or empty_since. */
export function deriveTitle(name) {
  const words = name.split(/_+|(?<=[\p{Ll}\d])(?=\p{Lu}\p{Ll})|(?<=\p{Ll}{2})(?=\p{Lu})/u).filter(Boolean);
  const title = words
    .map(word => (/^\p{Lu}\p{Ll}+\d*$/u.test(word) ? word.toLowerCase() : word))
    .map(word => (ABBREVIATION.test(word) ? word.toUpperCase() : word))
    .join(" ");
  return title.replace(/^\p{Ll}(?!\p{Lu})/u, letter => letter.toUpperCase()) || name; // pH stays
}
