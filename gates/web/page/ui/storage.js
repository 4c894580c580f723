// JSON values in localStorage. Each value has its own key, so that two windows do not overwrite each other's work.
// If the browser denies storage, the page still works, but forgets its state when it is closed.

const KEY_PREFIX = "triplewire-";

/** Return the stored value of a key, or null. */
export function loadValue(key) {
  try {
    return JSON.parse(localStorage.getItem(KEY_PREFIX + key));
  } catch {
    return null;
  }
}

/** Store a value, or remove the key if the value is null. Return false if the storage is full or denied. */
export function saveValue(key, value) {
  try {
    if (value === null) localStorage.removeItem(KEY_PREFIX + key);
    else localStorage.setItem(KEY_PREFIX + key, JSON.stringify(value));
    return true;
  } catch {
    return false;
  }
}

/** Return a new key that starts with `prefix`, and sorts after the earlier ones. */
export const generateKey = prefix => prefix + Date.now().toString(36) + Math.random().toString(36).slice(2, 6);

/** Return the sorted keys that start with `prefix`. */
export function storedKeys(prefix) {
  try {
    return Object.keys(localStorage)
      .filter(key => key.startsWith(KEY_PREFIX + prefix))
      .map(key => key.slice(KEY_PREFIX.length))
      .sort();
  } catch {
    return [];
  }
}
