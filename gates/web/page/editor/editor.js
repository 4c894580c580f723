// The SPARQL editor. Ctrl-Enter runs the text, and Tab leaves the editor so that it is not a keyboard trap.
//
// CodeMirror generates its styles at run time, and the page's Content-Security-Policy forbids inline styles. It
// therefore lives in a shadow root, where it can use constructed style sheets.

import { refreshPrefixes } from "../api/prefixes.js";
import { completeResources, completeSparql } from "./completion.js";
import { el } from "../ui/dom.js";
import { findUndeclaredPrefixes, prefixDeclarations } from "../rdf/query_builder.js";
import {
  Decoration,
  EditorState,
  EditorView,
  HighlightStyle,
  StateEffect,
  StateField,
  StreamLanguage,
  autocompletion,
  bracketMatching,
  closeBrackets,
  closeBracketsKeymap,
  completionKeymap,
  defaultKeymap,
  history,
  historyKeymap,
  keymap,
  lineNumbers,
  sparql,
  syntaxHighlighting,
  tags,
} from "../vendor/codemirror.js";

const HIGHLIGHT_STYLE = HighlightStyle.define([
  { tag: tags.keyword, color: "var(--keyword)", fontWeight: "600" },
  // Browsers would wrap a line after the question mark.
  { tag: [tags.variableName, tags.special(tags.variableName)], color: "var(--variable)", whiteSpace: "pre" },
  { tag: [tags.atom, tags.standard(tags.variableName)], color: "var(--accent)" },
  { tag: [tags.string, tags.number], color: "var(--string)" },
  { tag: tags.comment, color: "var(--muted)", fontStyle: "italic" },
]);
const THEME = EditorView.theme({
  "&": { color: "inherit", borderRadius: "inherit" },
  "&.cm-focused": { outline: "none" },
  ".cm-content": { minHeight: "var(--editor-min-height, 6rem)", padding: "8px 0", caretColor: "var(--text)" },
  ".cm-scroller": { font: "13px/20px var(--mono)", maxHeight: "var(--editor-max-height, 20rem)", overflow: "auto" },
  ".cm-gutters": { background: "none", color: "var(--muted)", border: "0", padding: "0 4px 0 8px" },
  "&.cm-focused .cm-gutters": { color: "var(--accent)" },
  ".cm-tooltip": { background: "var(--page)", color: "var(--text)", border: "1px solid var(--edge)" },
  // The completion list must not scroll, because a scrollable region has to be reachable by keyboard.
  ".cm-tooltip.cm-tooltip-autocomplete > ul": { maxHeight: "none", overflow: "hidden" },
  ".cm-tooltip-autocomplete ul li[aria-selected]": { background: "var(--accent)", color: "var(--page)" },
  ".cm-error": {
    textDecoration: "underline",
    textDecorationStyle: "wavy", // WebKit ignores a shorthand with a style or a color
    textDecorationColor: "var(--error)",
    textUnderlineOffset: "3px",
    background: "var(--error-soft)",
  },
});
const MAX_RENDERED_COMPLETIONS = 12;

// Error marks last until the text changes.
const setErrorMarks = StateEffect.define();
const errorMarks = StateField.define({
  create: () => Decoration.none,
  update: (marks, transaction) =>
    transaction.effects.reduce(
      (current, effect) => (effect.is(setErrorMarks) ? effect.value : current),
      transaction.docChanged ? Decoration.none : marks,
    ),
  provide: field => EditorView.decorations.from(field),
});

// When the user types over colored text, Chromium writes an inline style, which violates the page's
// Content-Security-Policy. So replace the selection here instead.
const replaceSelectionOnInput = EditorView.domEventHandlers({
  beforeinput(event, view) {
    const { main, ranges } = view.state.selection;
    const text = event.inputType === "insertText" ? event.data : null;
    if (text === null || main.empty || ranges.length > 1 || view.composing) return false;
    event.preventDefault();
    const defaultInsert = () =>
      view.state.update(view.state.replaceSelection(text), { userEvent: "input.type", scrollIntoView: true });
    const isHandled = view.state
      .facet(EditorView.inputHandler)
      .some(handler => handler(view, main.from, main.to, text, defaultInsert));
    if (!isHandled) view.dispatch(defaultInsert());
    return true;
  },
});

// Declare a common prefix, such as sosa:, as soon as its colon is typed.
const declareTypedPrefix = EditorView.updateListener.of(update => {
  if (!update.transactions.some(transaction => transaction.isUserEvent("input.type"))) return;
  const { head } = update.state.selection.main;
  if (update.state.sliceDoc(head - 1, head) !== ":") return;
  insertDeclarations(update.view, findUndeclaredPrefixes(update.state.sliceDoc(0, head)).slice(-1));
});

/**
 * Declare those of some prefixes that only the page knows.
 *
 * A declaration would override a prefix that the broker has gained meanwhile, so none is inserted without asking it.
 */
async function insertDeclarations(view, prefixes) {
  if (!prefixDeclarations(prefixes) || !(await refreshPrefixes())) return;
  const stillUndeclared = new Set(findUndeclaredPrefixes(view.state.doc.toString()));
  const insert = prefixDeclarations(prefixes.filter(prefix => stillUndeclared.has(prefix)));
  if (insert) view.dispatch({ changes: { from: 0, insert } });
}

/** Create an editor. `onRun()` is called for Ctrl-Enter, and `onEdit()` after each change of the text. */
export function createEditor({ id, label, text, onRun, onEdit = () => {} }) {
  const host = el("div", { id, class: "editor", on: { focusin: refreshPrefixes } });
  const root = host.attachShadow({ mode: "open" });
  const runKey = {
    key: "Mod-Enter",
    run: () => {
      onRun();
      return true;
    },
  };
  const view = new EditorView({
    root,
    parent: root,
    state: EditorState.create({
      doc: text,
      extensions: [
        keymap.of([runKey]),
        lineNumbers(),
        history(),
        bracketMatching(),
        closeBrackets(),
        EditorView.lineWrapping,
        replaceSelectionOnInput,
        declareTypedPrefix,
        errorMarks,
        StreamLanguage.define(sparql),
        syntaxHighlighting(HIGHLIGHT_STYLE),
        THEME,
        autocompletion({
          override: [completeSparql, completeResources],
          icons: false,
          maxRenderedOptions: MAX_RENDERED_COMPLETIONS,
        }),
        EditorView.contentAttributes.of({ "aria-label": label, spellcheck: "false", tabindex: "0" }),
        EditorView.updateListener.of(update => {
          if (update.docChanged) onEdit();
        }),
        keymap.of([...closeBracketsKeymap, ...completionKeymap, ...defaultKeymap, ...historyKeymap]),
      ],
    }),
  });
  return {
    element: host,
    focus: () => view.focus(),
    destroy: () => view.destroy(),
    /** Declare the text's prefixes that only the page knows, and return the new text. */
    async declareMissingPrefixes() {
      await insertDeclarations(view, findUndeclaredPrefixes(this.text));
      return this.text;
    },
    /** Declare the missing prefixes, unless the text is unedited. A remote store may have prefixes of its own. */
    async prepareForSaving() {
      if (!view.state.doc.eq(view.state.toText(text))) await this.declareMissingPrefixes();
    },
    get text() {
      return view.state.doc.toString();
    },
    set text(value) {
      view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert: value } });
    },
    /** Underline the ranges [[from, to], ...] as errors. An empty list clears the marks. */
    markErrors(ranges) {
      const { length } = view.state.doc;
      const clamped = ranges
        .map(([from, to]) => [Math.min(from, Math.max(0, length - 1)), Math.min(to, length)])
        .filter(([from, to]) => from < to);
      const marks = clamped.map(([from, to]) => Decoration.mark({ class: "cm-error" }).range(from, to));
      const effects = [setErrorMarks.of(Decoration.set(marks, true))];
      if (clamped.length) effects.push(EditorView.scrollIntoView(clamped[0][0]));
      view.dispatch({ effects });
    },
  };
}
