import { readFileSync } from "node:fs";
import { releasePath } from "./recorded.ts";

/**
 * The list of what a build offers to programs. Each line has a subject, such as a command or a
 * field, and after a colon the promises about it, such as flags or types.
 */

export const SURFACE_FILE = "surface.txt";

export class Surface {
  readonly #promises = new Map<string, Set<string>>();

  static parse(text: string): Surface {
    const surface = new Surface();
    for (const line of text.split("\n").filter(Boolean)) {
      const [subject = "", promises] = line.split(": ");
      surface.add(subject, ...(promises?.split(", ") ?? []));
    }
    return surface;
  }

  add(subject: string, ...promises: readonly string[]): void {
    this.#promises.set(subject, new Set([...(this.#promises.get(subject) ?? []), ...promises]));
  }

  /** The subjects that begin with the word `kind`, without that word. */
  subjects(kind: string): readonly string[] {
    const all = [...this.#promises.keys()];
    return all.flatMap((each) => (each.startsWith(`${kind} `) ? each.slice(kind.length + 1) : []));
  }

  text(): string {
    const lines = [...this.#promises].map(([subject, promises]) =>
      promises.size === 0 ? subject : `${subject}: ${[...promises].toSorted().join(", ")}`,
    );
    return `${lines.toSorted().join("\n")}\n`;
  }

  /** Says what this surface offers and `later` does not, for the subjects of the given kinds. */
  lostIn(later: Surface, kinds: readonly string[]): readonly string[] {
    const subjects = kinds.flatMap((kind) => this.subjects(kind).map((each) => `${kind} ${each}`));
    return subjects.flatMap((subject) => {
      const now = later.#promises.get(subject);
      if (now === undefined) return [`${subject} is gone`];
      const before = this.#promises.get(subject) ?? new Set<string>();
      const lost = [...before].filter((each) => !isDemand(each) && !now.has(each));
      const demands = [...now].filter((each) => isDemand(each) && !before.has(each));
      return [
        ...lost.map((each) => `${subject} has lost "${each}"`),
        ...demands.map((each) => `${subject} now ${each}`),
      ];
    });
  }
}

/** A demand is the opposite of a promise: a later build may drop one, but must not add one. */
function isDemand(promise: string): boolean {
  return promise.startsWith("needs ");
}

/** What 0.4.0 kept only for earlier releases, and that the changelog lists as removed. */
const REMOVED = {
  subjects:
    /^(?:answer (?:Cluster\.brake|Node\.(?:hidden|missedBy))|metric orch_(?:events|strangers_refused)_total)\b.*$/gm,
  promises: /(?<= )(?:--brake=|brake|(?:\[\]\.)?(?:hidden|missedBy)), /g,
  /** Only a node before 0.4.0 lacked a history of usage. */
  values: /(?<=^answer UsageHistory\.lacks\[\]\.reason: .*)"too-old", /m,
};

/** What a release has offered, except what was removed on purpose. */
export function recordedSurface(commit: string): Surface {
  const text = readFileSync(releasePath(commit, SURFACE_FILE), "utf8");
  return Surface.parse(
    text
      .replaceAll(REMOVED.subjects, "")
      .replaceAll(REMOVED.promises, "")
      .replace(REMOVED.values, ""),
  );
}
