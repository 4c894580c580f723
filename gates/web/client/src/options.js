// The check for options that the client does not know.
//
// An unknown option may be meant as the value of a variable, and an update without that value could delete far more
// than its author wants. Such a call fails. Any other unknown option only gets a warning, since programs may pass it.

import { logMistake } from "./errors.js";
import { listVariables } from "./sparql.js";
import { Iri, Literal } from "./terms.js";

const CONTAINER_OF_VALUES = /^(?:(?:init|initial|forced)?bindings?|values|variables|vars|params|args)$/i;

/** Check the options of the method `call`. `text` is its SPARQL, if it takes any. Throw a TypeError for values. */
export function checkOptions(call, options, knownNames, text) {
  if (options === undefined || options === null) return;
  if (typeof options !== "object") return logMistake(`${call} ignores a ${typeof options} in place of its options`);
  const isMap = options instanceof Map;
  for (const [key, value] of isMap ? options : Object.entries(options)) {
    const name = String(key).replace(/^[?$]/, "");
    const isKnown = !isMap && knownNames.includes(key);
    if (isKnown && key === "key" && value !== undefined && /[?$]key\b/.test(text)) {
      logMistake(`the option key of ${call} is an idempotency key, and does not bind ?key`);
    }
    if (isKnown && !(value instanceof Iri || value instanceof Literal)) continue;
    if (text !== undefined && (CONTAINER_OF_VALUES.test(name) || listVariables(String(text)).includes(name))) {
      const example = CONTAINER_OF_VALUES.test(name) ? "value" : name;
      throw new TypeError(
        `${call} does not bind variables, so ${key} would be ignored: ` +
          `put each value into the text, as in sparql\`... \${${example}} ...\``,
      );
    }
    if (!isKnown) logMistake(`${call} ignores the option ${key}; its options are ${knownNames.join(", ") || "none"}`);
  }
}
