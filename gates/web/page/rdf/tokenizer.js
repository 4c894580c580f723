// A SPARQL tokenizer that is just exact enough to tell variables from strings, comments and IRIs (SPARQL 1.1, 19.8).
//
// Its time is linear in the length of any text. A rule that can fail after a long scan does not backtrack, but matches
// without its group `end`. It would fail in the same way from any later start within that match, so it is not tried there.

const LOCAL_PART = String.raw`:(?:(?:[\p{L}\p{N}_:\-]|%[0-9A-Fa-f]{2}|\\.)(?:\.*(?:[\p{L}\p{N}_:\-]+|%[0-9A-Fa-f]{2}|\\.))*)?`;
// [kind, pattern], in order of precedence
const RULES = [
  ["space", /[ \t\r\n]+|#[^\r\n]*/uy],
  ["iri", /<[^<>"{}|^`\\\x00-\x20]*>/uy],
  ["string", /"""(?:"{0,2}(?:[^"\\]+|\\[^]))*(?<end>""")?/uy],
  ["string", /'''(?:'{0,2}(?:[^'\\]+|\\[^]))*(?<end>''')?/uy],
  ["string", /"(?:[^"\\\r\n]+|\\.)*(?<end>")?/uy],
  ["string", /'(?:[^'\\\r\n]+|\\.)*(?<end>')?/uy],
  ["variable", /[?$][\p{L}\p{N}_\u00B7\u0300-\u036F\u203F-\u2040]+/uy],
  ["pname", new RegExp(`_?${LOCAL_PART}`, "uy")],
  ["pname", new RegExp(String.raw`\p{L}[\p{L}\p{N}_.\-]*(?<end>(?<!\.)${LOCAL_PART})?`, "uy")],
  ["word", /[A-Za-z_][A-Za-z0-9_]*/uy],
  ["number", /\d*\.\d+(?:[eE][+\-]?\d+)?|\d+(?:\.?[eE][+\-]?\d+)?/uy],
  ["other", /[^]/uy],
];

/** Split SPARQL into tokens of the form { kind, text, start, end }, omitting white space and comments. */
export function tokenize(sparql) {
  const tokens = [];
  const failsBefore = RULES.map(() => 0);
  for (let start = 0, index = 0; start < sparql.length; index += 1) {
    if (start < failsBefore[index]) continue;
    const [kind, pattern] = RULES[index];
    pattern.lastIndex = start;
    const match = pattern.exec(sparql);
    if (match === null) continue;
    const end = pattern.lastIndex;
    if (match.groups && match.groups.end === undefined) {
      failsBefore[index] = end;
      continue;
    }
    if (kind !== "space") tokens.push({ kind, text: match[0], start, end });
    start = end;
    index = -1;
  }
  return tokens;
}

/** Return a token's text in uppercase, for comparison with keywords. */
export const upperText = token => token?.text.toUpperCase();

/** Return "SELECT", "CONSTRUCT", "DESCRIBE" or "ASK". */
export const queryForm = sparql =>
  tokenize(sparql)
    .map(upperText)
    .find(text => /^(SELECT|CONSTRUCT|DESCRIBE|ASK)$/.test(text));

/** Return the distinct variable names in a text. */
export const findVariables = sparql => [
  ...new Set(
    tokenize(sparql)
      .filter(token => token.kind === "variable")
      .map(token => token.text.slice(1)),
  ),
];

/** Return a map from each declared prefix to its namespace. */
export function declaredPrefixes(sparql) {
  const tokens = tokenize(sparql);
  const namespaces = new Map();
  tokens.forEach((token, index) => {
    const [name, iri] = [tokens[index + 1], tokens[index + 2]];
    if (token.kind === "word" && upperText(token) === "PREFIX" && name?.kind === "pname" && iri?.kind === "iri") {
      namespaces.set(name.text.slice(0, -1), iri.text.slice(1, -1));
    }
  });
  return namespaces;
}

/** Return the set of prefixes in a text's prefixed names. */
export const usedPrefixes = sparql =>
  new Set(
    tokenize(sparql)
      .filter(({ kind, text }) => kind === "pname" && !text.startsWith("_:"))
      .map(({ text }) => text.split(":")[0]),
  );

/** Apply edits of the form [start, end, replacement] to a text. */
export function applyEdits(sparql, edits) {
  let result = "";
  let copiedUpTo = 0;
  for (const [start, end, replacement] of edits.sort((a, b) => a[0] - b[0])) {
    result += sparql.slice(copiedUpTo, start) + replacement;
    copiedUpTo = end;
  }
  return result + sparql.slice(copiedUpTo);
}
