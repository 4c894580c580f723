// Announcements to screen readers of changes that the user did not cause.

const MIN_INTERVAL_MS = 1000;
let pendingText = null;
let lastAnnouncedAt = 0;

/** Announce a text to screen readers. Of several texts within a second, only the latest is announced. */
export function announce(text) {
  const isScheduled = pendingText !== null;
  pendingText = text;
  if (isScheduled) return;
  setTimeout(
    () => {
      document.getElementById("live").textContent = pendingText;
      pendingText = null;
      lastAnnouncedAt = performance.now();
    },
    Math.max(0, lastAnnouncedAt + MIN_INTERVAL_MS - performance.now()),
  );
}
