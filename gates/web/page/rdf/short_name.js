// The name of a resource that has no label.

import { limitText } from "../ui/format.js";
import { splitIri } from "./prefixes.js";

/** Return the end of an IRI. It includes the previous path segment where that tells resources apart: sensor/12, r12/co2. */
export function shortName(iri) {
  const [namespace, localName] = splitIri(iri.replace(/[/#]$/, ""));
  const parent = /^\w+:\/\/[^/]+\/(?:.*\/)?([^/]+[/#])$/.exec(namespace)?.[1] ?? "";
  const needsParent = /^(\d+|this|id|me)$/.test(localName) || /^[^.]*\d\/$/.test(parent);
  const name = (needsParent ? parent : "") + localName || iri;
  try {
    return limitText(decodeURIComponent(name));
  } catch {
    return limitText(name);
  }
}
