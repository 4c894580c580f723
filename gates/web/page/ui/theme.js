// The button that switches between the system's, the light and the dark theme. The choice is kept in localStorage.

import { button } from "./dom.js";

const STORAGE_KEY = "triplewire-theme";
const THEMES = ["system", "light", "dark"];

export function createThemeSwitch() {
  let theme = loadTheme();
  const switchButton = button(
    "",
    () => {
      theme = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length];
      saveTheme(theme);
      applyTheme();
    },
    { id: "theme", class: "quiet" },
  );
  const applyTheme = () => {
    if (theme === "system") delete document.documentElement.dataset.theme;
    else document.documentElement.dataset.theme = theme;
    switchButton.textContent = `Theme: ${theme}`;
  };
  applyTheme();
  return switchButton;
}

function loadTheme() {
  try {
    const theme = localStorage.getItem(STORAGE_KEY);
    return THEMES.includes(theme) ? theme : "system";
  } catch {
    return "system"; // the browser denies storage
  }
}

function saveTheme(theme) {
  try {
    if (theme === "system") localStorage.removeItem(STORAGE_KEY);
    else localStorage.setItem(STORAGE_KEY, theme);
  } catch {
    /* the choice then lasts until the page is closed */
  }
}
