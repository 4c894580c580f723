// Where a line of readings is interrupted, so that it does not bridge a time without readings.
//
// Nothing states how often a sensor reports, and a sensor can change its rate. So a pause is compared with the
// distances between the readings around it.

const NEARBY_SPACINGS = 5; // on each side of a pause; with fewer, each weekend between business days would be a gap
const MAX_SPACING_FACTOR = 1.5; // less than 2, so that one missing day among daily readings is a gap
const MAX_UNCERTAIN_SPACING_FACTOR = 3; // for a line with too few readings to show their rate
const MIN_GAP_MS = 300_000; // a shorter pause is more likely a delay

/**
 * Return a point [time, null] for each gap among readings, each { time } in rising time.
 *
 * @param settings If the readings are aggregates, `intervalMs` is the length of their intervals, and each has a
 *   `count`. `maxHoldMs` is for how long a reading holds, if that is known. The last one then ends too.
 */
export function findLineGaps(readings, { intervalMs = 0, maxHoldMs = null } = {}) {
  const distances = readings.slice(1).map(({ time }, index) => time - readings[index].time);
  const spacings = distances.map((distance, index) => distance / (readings[index].count || 1));
  if (maxHoldMs && readings.length > 0) distances.push(Date.now() - readings.at(-1).time);
  return distances.flatMap((distance, index) => {
    // Only the empty intervals are known to have no readings. A day can be an hour longer than `intervalMs`.
    const pauseMs = intervalMs ? (Math.round(distance / intervalMs) - 1) * intervalMs : distance;
    const limitMs = maxHoldMs ?? findLongestUsualPause(spacings, index);
    return pauseMs > limitMs ? [[readings[index].time + limitMs, null]] : [];
  });
}

function findLongestUsualPause(spacings, index) {
  const nearbySpacings = [
    ...spacings.slice(Math.max(0, index - NEARBY_SPACINGS), index),
    ...spacings.slice(index + 1, index + 1 + NEARBY_SPACINGS),
  ];
  const factor = nearbySpacings.length < NEARBY_SPACINGS ? MAX_UNCERTAIN_SPACING_FACTOR : MAX_SPACING_FACTOR;
  return Math.max(MIN_GAP_MS, factor * (Math.max(0, ...nearbySpacings) || spacings[index]));
}
