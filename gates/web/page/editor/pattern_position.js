// The place of the cursor in a triple pattern, for completion.
//
// The text is unfinished, so it cannot be parsed. A scanner follows its tokens instead, with a frame for each open
// bracket. A frame has the `subject` and `verb` of its current triple, and says what it `expects` next:
//
//   "subject" -> "verb" -> "object" -> "separator"     in a group or a blank node
//   "arguments"                                        after a keyword such as FILTER or GRAPH, until its bracket closes
//   "clauses", "expression", "data"                    outside groups, in parentheses and in VALUES; these never change

import { isValidIri, knownPrefixes } from "../rdf/prefixes.js";
import { RDF_TYPE } from "../rdf/query_writer.js";
import { tokenize } from "../rdf/tokenizer.js";

const NEXT_PLACES = { subject: "verb", verb: "object", object: "separator" };
const CONSTANT_PLACES = new Set(["clauses", "expression", "data"]);
const PLACES_AFTER_SEPARATOR = { ".": "subject", ";": "verb", ",": "object" };

/**
 * Describe the position of a word, given as { from, to }, in a text that can use a map of prefixes.
 *
 * @returns `expectedKind`, which is "class", "property", "resource", "service" or null. For the subject of the word's
 *   triple, also its `subjectIri` or null, and the `classIris` that the text gives it anywhere. In a SERVICE clause,
 *   also the `serviceIri`.
 */
export function describePosition(text, word, prefixes) {
  const scanner = new PatternScanner(prefixes);
  for (const token of tokenize(text.slice(0, word.from))) scanner.read(token);
  const { expectedKind } = scanner;
  const { subject = "" } = scanner.frame;
  const serviceIri = scanner.frames.findLast(frame => frame.serviceIri)?.serviceIri;
  scanner.read({ kind: "variable", text: "?" }); // stands for the word
  for (const token of tokenize(text.slice(word.to))) scanner.read(token);
  return {
    expectedKind,
    serviceIri,
    subjectIri: isValidIri(subject) ? subject : null,
    classIris: scanner.types.filter(type => type.subject === subject).map(({ iri }) => iri),
  };
}

/** Reader of tokens that keeps track of the current triple, and collects the `types` that the text gives to subjects. */
class PatternScanner {
  constructor(prefixes) {
    this.prefixes = prefixes;
    this.frames = [{ expects: "clauses" }];
    this.types = [];
    this.previousText = "";
    this.blankNodeCount = 0;
  }

  get frame() {
    return this.frames.at(-1);
  }

  get expectedKind() {
    const { expects, verb, keyword, serviceIri } = this.frame;
    if (keyword === "SERVICE" && !serviceIri) return "service";
    if (expects === "verb") return "property";
    if (expects === "object" && verb === RDF_TYPE) return "class";
    if (expects === "expression") return this.previousText === "=" ? "resource" : null;
    return ["subject", "object", "data"].includes(expects) ? "resource" : null;
  }

  read(token) {
    const { kind, text } = token;
    if (/^[{([]$/.test(text)) this.openBracket(text);
    else if (/^[})\]]$/.test(text)) this.closeBracket(text);
    else if (kind === "word" && !/^(a|true|false)$/.test(text)) this.readKeyword(text.toUpperCase());
    else if (kind === "other") this.readPunctuation(text);
    else this.readTerm(this.resolve(token));
    this.previousText = text;
  }

  /** Return the IRI that a token stands for. For other terms, return a text that is not an IRI. */
  resolve({ kind, text }) {
    if (kind === "iri") return text.slice(1, -1);
    if (kind === "variable") return `?${text.slice(1)}`;
    if (kind !== "pname") return text === "a" ? RDF_TYPE : "";
    const prefix = text.slice(0, text.indexOf(":"));
    const namespace = this.prefixes.get(prefix) ?? knownPrefixes().get(prefix);
    return namespace === undefined ? `?${text}` : namespace + text.slice(prefix.length + 1).replaceAll("\\", "");
  }

  readTerm(term) {
    const { frame } = this;
    if (frame.keyword === "SERVICE") frame.serviceIri = term;
    if (frame.expects === "subject") frame.subject = term;
    if (frame.expects === "verb") frame.verb = term;
    if (frame.expects === "object" && frame.verb === RDF_TYPE && isValidIri(term))
      this.types.push({ subject: frame.subject, iri: term });
    frame.expects = NEXT_PLACES[frame.expects] ?? frame.expects;
  }

  readKeyword(keyword) {
    const { frame } = this;
    if (/^[@-]$/.test(this.previousText)) return; // part of a language tag
    if (keyword !== "SILENT") frame.keyword = keyword;
    if (keyword === "SELECT") frame.expects = "clauses";
    else if (!CONSTANT_PLACES.has(frame.expects)) frame.expects = "arguments";
  }

  readPunctuation(text) {
    const { frame } = this;
    if (CONSTANT_PLACES.has(frame.expects)) return;
    if (text in PLACES_AFTER_SEPARATOR) frame.expects = PLACES_AFTER_SEPARATOR[text];
    else if (frame.expects === "object" && /^[/|]$/.test(text)) frame.expects = "verb"; // a property path continues
  }

  openBracket(bracket) {
    const { expects, keyword, subject } = this.frame;
    if (bracket === "[") this.frames.push({ expects: "verb", subject: `?[${this.blankNodeCount++}]` });
    else if (bracket === "{") this.frames.push({ expects: keyword === "VALUES" ? "data" : "subject" });
    else if (expects === "verb" || expects === "data") this.frames.push({ expects, subject });
    else this.frames.push({ expects: "expression" });
  }

  closeBracket(bracket) {
    if (this.frames.length === 1) return;
    const { subject = "" } = this.frames.pop();
    const { frame } = this;
    if (bracket === "}") frame.keyword = frame.serviceIri = null;
    if (CONSTANT_PLACES.has(frame.expects)) return;
    if (bracket === "}" || frame.expects === "arguments") frame.expects = "subject";
    else this.readTerm(bracket === "]" ? subject : "");
  }
}
