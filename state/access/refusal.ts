import { type Fault, fault } from "../../lib/errors.ts";
import { shellLine } from "../../lib/shell.ts";
import { someInWords } from "../../lib/words.ts";
import type { KeyedNeed } from "./rules.ts";

/** A need that no grant of a token meets. */
export interface Lack extends Pick<KeyedNeed, "key" | "grant"> {
  readonly service: string;
  /** Whether the job has it already, and the token has not asked for it. */
  readonly isPresent: boolean;
}

/** A token cannot have more grants, and the refusal is stored with its idempotency key. */
const MAX_LISTED = 64;

/** Names each missing grant, and the services and keys that need it. Null if none is missing. */
export function lackFault(token: string, job: string, lacks: readonly Lack[]): Fault | null {
  if (lacks.length === 0) return null;
  const groups = [...Map.groupBy(lacks, ({ grant }) => grant)].slice(0, MAX_LISTED);
  const parts = groups.map(([grant, all]) => {
    const asked = all.filter(({ isPresent }) => !isPresent);
    const places = (asked.length > 0 ? asked : all).map(({ service, key }) => `${service}.${key}`);
    const note = asked.length > 0 ? "" : ", which the job has now";
    return `${grant} for ${someInWords([...new Set(places)])}${note}`;
  });
  const grants = groups.map(([grant]) => grant);
  const flags = shellLine(grants.flatMap((grant) => ["--allow", grant]));
  return fault(
    "forbidden",
    `The token "${token}" lacks grants that the job "${job}" needs: ${parts.join("; ")}`,
    `An admin can make a token that has them, by adding \`${flags}\` to \`orch token create\`.`,
    { token, job, grants },
  );
}

/** Says why the grant `site` does not cover a path in the home. Null if it covers them all. */
export function linkHint(
  lacks: readonly Lack[],
  nested: ReadonlyMap<string, string>,
  ofEndedTask: readonly string[],
): string | null {
  const isLacking = (path: string): boolean =>
    lacks.some(({ grant }) => grant.replace(/:ro$/, "") === `host-path=${path}`);
  if (ofEndedTask.some(isLacking))
    return "The grant site does not cover the folders of a task that has ended. Use one that runs.";
  const [outer, inner] = [...nested].find(([path]) => isLacking(path))?.toSorted() ?? [];
  if (outer === undefined) return null;
  return `The grant site does not cover ${inner} together with ${outer}, where a task could leave a link. Mount only one of them. To change from one to the other, run \`orch down\` first, which keeps their data.`;
}
