// The decimal places of live values. The broker drops trailing zeros, so 19.9 would otherwise be followed by 20.

import { termText } from "../rdf/term_view.js";
import { termToNumber } from "../rdf/terms.js";

const MAX_PADDED_DECIMALS = 3;

/** Formatter that pads each number with zeros to the most decimal places that it has had. It never rounds. */
export class SteadyDecimals {
  constructor() {
    this.decimalsByName = new Map();
  }

  /** Return the text for the present term of the value with this name. */
  format(name, term) {
    const text = termText(term);
    if (termToNumber(term) === null || /e/i.test(text)) return text;
    const [whole, fraction = ""] = text.split(".");
    const decimals = Math.min(Math.max(fraction.length, this.decimalsByName.get(name) ?? 0), MAX_PADDED_DECIMALS);
    this.decimalsByName.set(name, decimals);
    return decimals === 0 ? text : `${whole}.${fraction.padEnd(decimals, "0")}`;
  }
}
