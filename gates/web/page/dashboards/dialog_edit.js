// The saves of a dialog that edits a part of a dashboard, while others may edit too and responses may be lost.
//
// A save without a response is identified by its idempotency key. The next save first repeats that request, and so
// learns whether it was applied. From then on, the dialog edits what it has saved.

const UNKNOWN_MESSAGE =
  "Not saved: the first attempt may have been saved, and this broker cannot tell. Check the dashboard first.";

export const isSame = (a, b) => JSON.stringify(a) === JSON.stringify(b);

/** The edit of one tile, or of the settings. */
export class DialogEdit {
  #unconfirmed = null; // { version, repeat }
  #reportedValues = {}; // other editors' values that the user has been told of

  /**
   * @param base The version that the user edits, or null for a new tile.
   * @param retryAdvice How the user insists on a change after a conflict.
   */
  constructor(base, retryAdvice = "Save again") {
    Object.assign(this, { base, retryAdvice });
  }

  /** Save a version by calling `write`, unless an earlier attempt turns out to have saved it. */
  async save(version, write) {
    if (this.#unconfirmed) {
      const { version: earlierVersion, repeat } = this.#unconfirmed;
      const wasApplied = await repeat();
      this.#unconfirmed = null;
      if (wasApplied === null) throw new Error(UNKNOWN_MESSAGE);
      if (wasApplied) this.base = earlierVersion;
      if (wasApplied && isSame(version, earlierVersion)) return;
    }
    try {
      await write();
    } catch (error) {
      if (error.repeat) this.#unconfirmed = { version, repeat: error.repeat };
      throw error;
    }
  }

  /** Return the named members of `latest` with the user's changes. Throw once if both have changed the same member. */
  merge(names, version, latest) {
    const changedNames = names.filter(name => !isSame(version[name], this.base[name]));
    const known = { ...this.base, ...this.#reportedValues };
    const contested = changedNames.filter(name => ![known, version].some(own => isSame(own[name], latest[name])));
    for (const name of contested) this.#reportedValues[name] = latest[name];
    if (contested.length > 0) {
      const describe = name =>
        `the ${name}${["string", "number"].includes(typeof latest[name]) ? ` to ${latest[name]}` : ""}`;
      const changes = contested.map(describe).join(" and ");
      throw new Error(`Someone else has changed ${changes}. ${this.retryAdvice} to replace that.`);
    }
    return Object.fromEntries(names.map(name => [name, (changedNames.includes(name) ? version : latest)[name]]));
  }
}
