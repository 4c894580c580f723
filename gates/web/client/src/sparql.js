// The template tag that builds SPARQL, in which no value can change the syntax.
//
// `sparql` returns a plain string, so that queries can be compared and used as keys. A plain string cannot be told from
// a user's text, so a part that is meant for another template has its own class, Fragment. Fragments are joined before
// any value is written, because the form of a value depends on its position in the whole text.

import { refuseAmbiguousValue } from "./ambiguous_values.js";
import { EMPTY_LIST, INVALID_IRI_CHARACTER, Iri, serializeTerm } from "./terms.js";
import { classifyUse } from "./value_uses.js";

const MAX_RECENT_TEXTS = 100;
const MAX_RECENT_TEXT_CHARS = 2000;
// The last results of `sparql`. As a condition in another template, such a string would silently be true for all rows.
const recentTexts = new Set();
const STANDARD_PREFIXES = ["rdf", "rdfs", "owl", "xsd"];
const SCHEMES_LIKE_PREFIXES = ["did", "geo", "mailto", "tag", "tel", "urn"];

/** A part of a query or update: texts with a value between each two. Nested fragments are flattened. */
class Fragment {
  texts = [""];
  values = [];

  constructor(texts, values) {
    this.#appendTemplate({ texts, values });
  }

  #appendTemplate({ texts, values }) {
    texts.forEach((text, index) => {
      if (index > 0) this.#appendValue(values[index - 1]);
      this.texts[this.texts.length - 1] += text;
    });
  }

  #appendValue(value) {
    if (value instanceof Fragment) {
      this.#appendTemplate(value);
      // A comment at the end of a fragment must not swallow what follows.
      this.texts[this.texts.length - 1] += /#.*$/.test(value.texts.at(-1)) ? "\n" : " ";
    } else {
      this.values.push(value);
      this.texts.push("");
    }
  }

  toString() {
    const positions = classifyPositions(this.texts);
    const schemes = new Set();
    const serialize = (value, use) => {
      refuseAmbiguousValue(value, use);
      const term = serializeTerm(value);
      // Only an IRI or a datatype ends with this bracket.
      if (term.endsWith(">")) schemes.add(term.slice(term.lastIndexOf("<")).match(/^<([\w.-]+):(?!\/\/)/)?.[1]);
      return term;
    };
    let result = this.texts[0];
    this.values.forEach((value, index) => {
      const { position, use } = positions[index];
      const text = serializeValue(value, position, each => serialize(each, use));
      result = appendText(appendText(result, text), this.texts[index + 1]);
    });
    for (const scheme of schemes) refusePrefixAsScheme(scheme, this.texts);
    return result;
  }
}

/** Throw a TypeError if the scheme of a value's IRI is a standard prefix, or one that the template uses or declares. */
function refusePrefixAsScheme(scheme, texts) {
  if (scheme === undefined || SCHEMES_LIKE_PREFIXES.includes(scheme)) return;
  const usesPrefix = token => token.startsWith(`${scheme}:`);
  if (STANDARD_PREFIXES.includes(scheme) || texts.join(" ").match(TOKEN)?.some(usesPrefix)) {
    throw new TypeError(
      `the prefix ${scheme} is not expanded in a value, which would be <${scheme}:...>: pass the full IRI`,
    );
  }
}

/** Return whether a query or update has the variable `name`, or without a name, any variable. */
export function hasVariable(text, name = "") {
  if (!text.includes(`?${name}`) && !text.includes(`$${name}`)) return false;
  return text.match(TOKEN).some(token => /^[?$]./.test(token) && (name === "" || token.slice(1) === name));
}

/** Join two texts. An empty string and the next quote must not become the start of a long string. */
const appendText = (text, next) => (next.startsWith('"') && text.endsWith('""') ? `${text} ${next}` : text + next);

/** Build a query or update:  sparql`INSERT DATA { ${new Iri(room)} ex:t ${21.5} }` */
export function sparql(texts, ...values) {
  const text = String(new Fragment(texts, values));
  if (text && text.length <= MAX_RECENT_TEXT_CHARS) recentTexts.add(text);
  if (recentTexts.size > MAX_RECENT_TEXTS) recentTexts.delete(recentTexts.values().next().value);
  return text;
}

/** Build a part for another template:  sparql.fragment`FILTER(?t > ${limit})` */
sparql.fragment = (texts, ...values) => {
  if (!Array.isArray(texts?.raw)) throw new TypeError("sparql.fragment is a template tag, and takes no string");
  return new Fragment(texts, values);
};

/** Join fragments or values into one fragment, with a fragment between each two. */
sparql.join = (parts, separator = sparql.fragment``) => {
  if (!(separator instanceof Fragment)) throw new TypeError("the separator must be made with sparql.fragment");
  const values = [...parts].flatMap(part => [separator, part]).slice(1);
  return new Fragment(Array(values.length + 1).fill(" "), values);
};

// The tokens of a template, in which \0 marks a value. Only comments, strings and IRIs reach across a value.
const TOKEN = new RegExp(
  [
    /#[^\n\r]*/,
    /"""(?:\\[\s\S]|[^\\])*?(?:"""|$)|'''(?:\\[\s\S]|[^\\])*?(?:'''|$)/,
    /"(?:\\[\s\S]|[^"\\])*"?|'(?:\\[\s\S]|[^'\\])*'?/,
    // In `?a<${b}&&?c>1`, the signs are comparisons.
    /<(?:[a-zA-Z][\w+.-]*:|[/#]|\0(?=[/#>\0]))[^<>"{}|^`\x01-\x20]*>/,
    /<[^<>"{}|^`\x00-\x20]*>/,
    /[?$][\w\x80-\uffff]+/,
    /[\w:\x80-\uffff](?:\.*(?:[\w:%\x80-\uffff-]|\\[^\0]))*/,
    /!=|\S/,
  ]
    .map(pattern => pattern.source)
    .join("|"),
  "g",
);
const STARTS_TERM = /^(?:[\0?$"'[(^+\d-]|<.|(?:a|true|false|!)$)|:/;
const PREDICATE = /^(?:[?$<].|a$)|:/;
const BEFORE_IRI = /^(?:GRAPH|FROM|NAMED|WITH|USING|DESCRIBE)$/i;
const BEFORE_CONDITION = /^(?:FILTER|HAVING|IF|BY|ASC|DESC|[&|!(])$/i;

/**
 * Return the `position` and the `use` (see `classifyUse`) of each value in a template. The positions are "count", "list"
 * (of IN), "data" (of VALUES), "condition" (of FILTER, HAVING or ORDER BY), "iri", "object" (of a triple), "term",
 * "comment", and "quoted" (inside a string or an IRI).
 */
function classifyPositions(texts) {
  const template = texts.map(text => text.replaceAll("\0", " ")).join("\0");
  const allTokens = template.match(TOKEN) ?? [];
  const tokens = allTokens.filter(token => token[0] !== "#");
  // Any other text is an update, or a part that may end up in one.
  const isQuery =
    tokens.some(token => /^(?:SELECT|ASK|CONSTRUCT|DESCRIBE)$/i.test(token)) &&
    !tokens.some(token => /^(?:INSERT|DELETE)$/i.test(token));
  const positions = [];
  const brackets = []; // the open brackets; the kind "data" is the brace of VALUES
  let isAfterValues = false;
  tokens.forEach((token, index) => {
    if (token === "\0") {
      const bracket = brackets.at(-1);
      const position = classifyPosition(tokens, index, bracket?.kind);
      const isMatched = position === "iri" || position === "object" || brackets.some(({ kind }) => kind === "data");
      const openIndexes = brackets.map(each => each.index);
      positions.push({ position, use: isMatched ? "term" : classifyUse(tokens, index, openIndexes, isQuery) });
    } else if (/^VALUES$/i.test(token)) isAfterValues = true;
    else if (token === "(" || token === "[") brackets.push({ kind: token, index });
    else if (token === ")" || token === "]" || token === "}") brackets.pop();
    else if (token === "{") {
      brackets.push({ kind: isAfterValues ? "data" : token, index });
      isAfterValues = false;
    }
  });
  let index = 0;
  return allTokens.flatMap(token => {
    if (token === "\0") return positions[index++];
    return Array(token.split("\0").length - 1).fill({ position: token[0] === "#" ? "comment" : "quoted" });
  });
}

function classifyPosition(tokens, index, bracket) {
  const [before = "", after = ""] = [tokens[index - 1], tokens[index + 1]];
  if (/^(?:LIMIT|OFFSET)$/i.test(before)) return "count";
  if (/^IN$/i.test(tokens[index - 2]) && before === "(" && after === ")") return "list";
  if (bracket === "data") return "data";
  const startsCondition = /^[&|!]$/.test(before) || (before === "(" && BEFORE_CONDITION.test(tokens[index - 2]));
  if (bracket === "(" && startsCondition && /^[&|),]$/.test(after)) return "condition";
  // In a triple, only the subject and the predicate are directly followed by another term.
  const isInTriple = bracket === "{" || bracket === "[";
  if ((isInTriple && STARTS_TERM.test(after)) || BEFORE_IRI.test(before)) return "iri";
  // A part of a pattern can have a triple without braces around it.
  if (isInTriple || (bracket === undefined && PREDICATE.test(before))) return "object";
  return "term";
}

function serializeValue(value, position, serialize) {
  if (position === "comment") return "";
  if (position === "quoted") {
    throw new TypeError("a value cannot stand inside quotes or <...>: pass the whole string, or a new Iri(...)");
  }
  if (position === "count") {
    if (/^\d+$/.test(value)) return ` ${value} `;
    throw new TypeError(`LIMIT and OFFSET take a non-negative integer, not ${value}`);
  }
  if (position === "condition" && recentTexts.has(value)) {
    throw new TypeError(`${JSON.stringify(value)} would become a string: build it with sparql.fragment to nest it`);
  }
  if (Array.isArray(value) || value instanceof Set) {
    if (position === "list") return [...value].map(serialize).join(", ") || EMPTY_LIST;
    if (position === "data") return [...value].map(serialize).join(" ");
    throw new TypeError(
      "a list is only allowed as the whole content of IN (...), in VALUES { ... }, or in sparql.join",
    );
  }
  // A literal has no meaning in this position, so a string that is an absolute IRI can only be meant as one.
  const isIri =
    position === "iri" &&
    typeof value === "string" &&
    /^[a-z][a-z\d+.-]*:/i.test(value) &&
    !INVALID_IRI_CHARACTER.test(value);
  return serialize(isIri ? new Iri(value) : value);
}
