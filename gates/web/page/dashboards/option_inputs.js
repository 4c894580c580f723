// The options of a tile, as the inputs of its dialog give them.

import { findOptionRequirement, omitUnknownKeys } from "./dashboard_check.js";

/**
 * Return a tile's options: `otherOptions`, replaced by the inputs in the containers, which are named like options.
 *
 * Throw if a visible input is invalid. Unknown or invalid options that the user cannot correct here are left out.
 */
export function readOptions(otherOptions, ...containers) {
  const options = omitUnknownKeys("options", otherOptions);
  for (const input of containers.flatMap(container => [...container.querySelectorAll("input, select")])) {
    const text = input.value.trim().replace(/^\?/, "");
    const requirement = findOptionRequirement(input.name, text);
    if (requirement && !input.closest("[hidden]")) {
      input.ariaInvalid = "true";
      input.addEventListener("input", () => input.removeAttribute("aria-invalid"), { once: true });
      input.focus();
      throw new Error(`“${input.labels[0].textContent}” must be ${requirement}, not ${JSON.stringify(text)}.`);
    }
    options[input.name] = text;
  }
  return Object.fromEntries(
    Object.entries(options).filter(([name, text]) => text && !findOptionRequirement(name, text)),
  );
}
