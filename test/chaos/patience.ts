/**
 * Finds problems that last too long. Time is counted in calls of `look`, so the limit grows on a
 * busy machine, where these calls are late.
 */
export class Patience {
  readonly #looks: number;
  readonly #seen: Map<string, number> = new Map();

  /** The highest number of consecutive checks that found the same problem. */
  longest = 0;

  /** `looks`: for how many consecutive checks a problem is tolerated. */
  constructor(looks: number) {
    this.#looks = looks;
  }

  /**
   * Takes all current problems, and returns those that have just exceeded the limit. A problem is
   * returned again only if it goes away and comes back.
   */
  look(wrong: Iterable<string>): string[] {
    const now = new Set(wrong);
    for (const each of this.#seen.keys()) {
      if (!now.has(each)) this.#seen.delete(each);
    }
    return [...now].filter((each) => {
      const looks = (this.#seen.get(each) ?? 0) + 1;
      this.#seen.set(each, looks);
      this.longest = Math.max(this.longest, looks);
      return looks === this.#looks + 1;
    });
  }
}
