// The check for options that the client does not know.
//
// To ignore an unknown option would answer another question, so the call fails. If the option may be meant as the value
// of a variable, the error says how to pass one.

import { logMistake } from "./errors.js";
import { hasVariable } from "./sparql.js";
import { Iri, Literal } from "./terms.js";

const CONTAINER_OF_VALUES = /^(?:(?:init|initial|forced)?bindings?|values|variables|vars|params|args)$/i;

/** Check the options of the method `call`. `text` is its SPARQL, if it takes any. Throw a TypeError for others. */
export function checkOptions(call, options, knownNames, text) {
  if (options === undefined || options === null) return;
  const refuse = (slip, name = "value") => {
    throw new TypeError(
      `${call} does not bind variables, so ${slip} would be ignored: ` +
        `put each value into the text, as in sparql\`... \${${name}} ...\``,
    );
  };
  const isVariable = name => text !== undefined && hasVariable(String(text), name);
  const isValue = typeof options === "string" || Array.isArray(options) || isTerm(options);
  if (isValue && call === "update" && isVariable()) refuse("its second argument");
  if (isValue || typeof options !== "object") {
    throw new TypeError(`${call} takes an object of options here`);
  }
  for (const [key, value] of listEntries(options)) {
    const name = removeSigil(key);
    if (options instanceof Map || !knownNames.includes(key)) {
      if (isVariable(name)) refuse(key, name);
      if (text !== undefined && CONTAINER_OF_VALUES.test(name)) refuse(key);
      throw new TypeError(`${call} has no option ${key}; its options are ${knownNames.join(", ") || "none"}`);
    } else if (key === "parameters") {
      // The names of the protocol's parameters have hyphens, which no variable has.
      const variable = listEntries(value ?? {}).find(([each]) => isVariable(removeSigil(each)));
      if (variable) refuse(`the parameter ${variable[0]}`, removeSigil(variable[0]));
    } else if (key === "key" && value !== undefined && isVariable(key)) {
      if (isTerm(value)) refuse(key, key);
      logMistake(`the option key of ${call} is an idempotency key, and does not bind ?key`);
    }
  }
}

const isTerm = value => value instanceof Iri || value instanceof Literal;
const listEntries = options => (options instanceof Map ? [...options] : Object.entries(options));
const removeSigil = key => String(key).replace(/^[?$]/, "");
