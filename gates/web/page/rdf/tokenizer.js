// A SPARQL tokenizer that is just exact enough to tell variables from strings, comments and IRIs (SPARQL 1.1, 19.8).

const TOKEN = new RegExp(
  [
    /(?<space>[ \t\r\n]+|#[^\r\n]*)/,
    /(?<iri><[^<>"{}|^`\\\x00-\x20]*>)/,
    /(?<string>"""(?:"{0,2}(?:[^"\\]|\\[^]))*"""|'''(?:'{0,2}(?:[^'\\]|\\[^]))*'''|"(?:[^"\\\r\n]|\\.)*"|'(?:[^'\\\r\n]|\\.)*')/,
    /(?<variable>[?$][\p{L}\p{N}_\u00B7\u0300-\u036F\u203F-\u2040]+)/,
    /(?<pname>(?:_|\p{L}(?:[\p{L}\p{N}_.\-]*[\p{L}\p{N}_\-])?)?:(?:(?:[\p{L}\p{N}_:\-]|%[0-9A-Fa-f]{2}|\\.)(?:(?:[\p{L}\p{N}_:.\-]|%[0-9A-Fa-f]{2}|\\.)*(?:[\p{L}\p{N}_:\-]|%[0-9A-Fa-f]{2}|\\.))?)?)/,
    /(?<word>[A-Za-z_][A-Za-z0-9_]*)/,
    /(?<number>\d*\.\d+(?:[eE][+\-]?\d+)?|\d+(?:\.?[eE][+\-]?\d+)?)/,
    /(?<other>[^])/,
  ]
    .map(part => part.source)
    .join("|"),
  "uy",
);

/** Split SPARQL into tokens of the form { kind, text, start, end }, omitting white space and comments. */
export function tokenize(sparql) {
  const tokens = [];
  for (TOKEN.lastIndex = 0; TOKEN.lastIndex < sparql.length; ) {
    const start = TOKEN.lastIndex;
    const match = TOKEN.exec(sparql);
    const kind = Object.keys(match.groups).find(name => match.groups[name] !== undefined);
    if (kind !== "space") tokens.push({ kind, text: match[0], start, end: TOKEN.lastIndex });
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
