// The broker's warning about its configuration, at the top of the page.

import { iconButton } from "../ui/icons.js";
import { loadBrowserValue, saveBrowserValue } from "../ui/storage.js";

/** Let the user dismiss the warning. It returns if its text changes. */
export function installWarningDismissal() {
  const warning = document.getElementById("warning");
  if (warning === null) return;
  warning.hidden = loadBrowserValue("dismissed-warning") === warning.textContent;
  warning.append(
    iconButton("X", "Dismiss this warning", () => {
      warning.hidden = true;
      saveBrowserValue("dismissed-warning", warning.textContent);
    }),
  );
}
