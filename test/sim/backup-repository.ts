import { toForget } from "../../node/features/backups/retention.ts";
import type { Snapshot } from "../../node/features/backups/snapshots.ts";
import { roundsOf, signatureOf } from "../../node/features/backups/writers.ts";
import type { BackupTarget, DataResult, OrderOf } from "../../state/data/records.ts";
import { contains, type Content, type Contents } from "./data-content.ts";
import { Violation } from "./violation.ts";

export interface Backup extends Snapshot {
  readonly contents: Contents;
  readonly isOfClone: boolean;
}

type Upload = Pick<OrderOf<"upload">, "target" | "volumes" | "dateMs" | "provenance">;

/** A repository that the product's rules prune. It checks what they let go (decision 0131). */
export class SimRepository {
  /** The newest first. */
  backups: readonly Backup[] = [];
  /** What a user has given up, by accepting or asking for other data. */
  readonly givenUp: Set<Content> = new Set();
  /** For each part, the last content in a backup whose services surely worked. */
  readonly proven: Map<string, Content> = new Map();
  /** The clone's backups that a user has accepted. */
  readonly accepted: Set<Backup> = new Set();
  #clone: Pick<BackupTarget, "name" | "lineage" | "rounds"> | null = null;
  #count = 0;

  /** `isFailing` says whether the services of a part fail with data that came from this content. */
  upload(order: Upload, contents: Contents, isFailing: (good: Content) => boolean): DataResult {
    this.#save(order, contents, false);
    if (order.volumes.length > 0) return { findings: { isLocal: false } };
    const [before, rounds] = [this.backups, roundsOf(this.backups)];
    const ids = toForget({ snapshots: before, remains: [] }, order.target, order.dateMs);
    this.backups = before.filter(({ id }) => !ids.includes(id));
    for (const backup of before) if (ids.includes(backup.id)) this.#checkGone(backup, isFailing);
    return { findings: { isLocal: false, rounds, isSound: true, isSaved: true } };
  }

  /** Lets a clone of the cluster make a round. The first call makes the clone. */
  cloneWrites(target: BackupTarget, dateMs: number): void {
    const { rounds = { own: [], foreign: [], accepted: [] } } = this.#clone ?? target;
    const own = [...rounds.own, `clone-${this.#count}`];
    const writer = (this.#clone = { ...target, rounds: { ...rounds, own } });
    const last = this.backups.find(({ volumes }) => volumes.length > 0);
    const contents = new Map([...(last?.contents ?? [])].map(([id]) => [id, { before: null }]));
    const volumes = (last?.volumes ?? []).map((each) =>
      Object.assign({ job: "", parts: [] }, each),
    );
    this.#save({ target: writer, volumes, dateMs }, contents, true);
    this.#save({ target: writer, volumes: [], dateMs }, new Map(), true);
  }

  #save(
    { target, volumes, dateMs, provenance }: Upload,
    contents: Contents,
    isOfClone: boolean,
  ): void {
    const [id, isState] = [`backup-${++this.#count}`, volumes.length === 0];
    const backup = {
      ...signatureOf(target, isState ? "state" : "data"),
      id,
      receipt: `receipt of ${id}`,
      dateMs,
      jobs: isState ? 1 : null,
      volumes,
      parts: [],
      provenance,
      bytes: 1,
      contents,
      isOfClone,
    };
    this.backups = [backup, ...this.backups].toSorted((a, b) => b.dateMs - a.dateMs);
  }

  #checkGone(backup: Backup, isFailing: (good: Content) => boolean): void {
    if (backup.isOfClone && !this.accepted.has(backup))
      throw new Violation("only a descendant replaces", `the clone's ${backup.id} is pruned`);
    for (const [part, content] of backup.isOfClone ? [] : backup.contents) {
      const rest = this.backups.flatMap(({ contents }) => contents.get(part) ?? []);
      if (!this.givenUp.has(content) && !rest.some((other) => contains(other, content))) {
        const text = `${backup.id} of ${part} is pruned, but no backup has its writes`;
        throw new Violation("only a descendant replaces", text);
      }
      const good = this.proven.get(part);
      if (good === undefined || this.givenUp.has(good) || !isFailing(good)) continue;
      if (!rest.some((other) => !other.isSpoiled && contains(other, good)))
        throw new Violation("the last good data stays", `${backup.id} of ${part} is pruned`);
    }
  }
}
