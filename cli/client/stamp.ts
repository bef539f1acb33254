import { hostname, userInfo } from "node:os";
import { orNull } from "../../lib/errors.ts";
import { isPlain, plain } from "../../lib/plain.ts";
import type { Stamp } from "../../state/jobs/job-history.ts";
import { MAX_FLAGS_LENGTH, MAX_SENDER_LENGTH } from "../../state/names.ts";

/** Who runs this command: `user@host`, or in CI the person who caused the run. */
export function ownSender(environment: NodeJS.ProcessEnv = process.env): string {
  const { GITHUB_ACTOR, GITHUB_RUN_ID, GITLAB_USER_LOGIN, CI_JOB_ID, SUDO_USER } = environment;
  if (GITHUB_ACTOR && GITHUB_RUN_ID) return `${GITHUB_ACTOR} (CI run ${GITHUB_RUN_ID})`;
  if (GITLAB_USER_LOGIN && CI_JOB_ID) return `${GITLAB_USER_LOGIN} (CI job ${CI_JOB_ID})`;
  return `${SUDO_USER || userName()}@${hostname()}`;
}

function userName(): string {
  // In a container, the user may have no name.
  return orNull(() => userInfo().username) ?? String(process.getuid?.() ?? "");
}

/** The headers that carry a stamp. */
export function stampHeaders({
  commit,
  sender = "",
  flags,
  release,
}: Stamp): Readonly<Record<string, string>> {
  const name = plain(sender).slice(0, MAX_SENDER_LENGTH).toWellFormed();
  // Some of the flags would choose another job, so they go together or not at all.
  const all = flags?.join("");
  const fits = all !== undefined && all.length <= MAX_FLAGS_LENGTH && isPlain(all);
  return {
    ...(fits && { "orch-flags": encodeURIComponent(JSON.stringify(flags)) }),
    ...(release && { "orch-release": encodeURIComponent(JSON.stringify(release)) }),
    ...(commit && { "orch-commit": `${commit.hash}${commit.isDirty ? "-dirty" : ""}` }),
    ...(name !== "" && { "orch-sender": encodeURIComponent(name) }),
  };
}
