import { createHash, randomBytes } from "node:crypto";
import { runnerResultSchema } from "../../../contract/runner.ts";
import { formatApiToken } from "../../../io/api-token.ts";
import { pause } from "../../../io/waits.ts";
import { type ChannelOutput, decodeOutput } from "../../../lib/channel.ts";
import { type ErrorCode, type Fault, fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { plain, plainLines } from "../../../lib/plain.ts";
import { shellLine } from "../../../lib/shell.ts";
import { listInWords, sentences } from "../../../lib/words.ts";
import type { CommandOf } from "../../../state/command.ts";
import { isolationOf } from "../../../state/data/clones.ts";
import { previewDomain } from "../../../state/apply/git/previews.ts";
import { cloneKeyOf } from "../../../state/git/repository.ts";
import type { Work } from "../../../scheduler/git-work.ts";
import { tokenRightsSchema } from "../../../state/schemas/access/token.ts";
import { MAX_CAUSE_CHARACTERS, MAX_LOG_CHARACTERS } from "../../../state/schemas/git/repository.ts";
import { tokenIdOf } from "../../../state/tokens.ts";
import type { LocalNode } from "../../local-node.ts";
import { write } from "../backups/context.ts";
import type { Repositories } from "../backups/repositories.ts";
import type { OpenRunner } from "../runner/runner.ts";
import type { Access } from "../git/remote.ts";

export interface AttemptParts {
  readonly loop: LocalNode;
  readonly openRunner: OpenRunner;
  /** That of the API's CA. */
  readonly fingerprint: () => Promise<string>;
  readonly askRepository: Repositories["ask"];
}

/** The failures for which the commit is not to blame. */
const TRANSIENT: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "unreachable",
  "no-manager",
  "overloaded",
  "unknown",
  "unauthorized",
  "key-missing",
  "engine-unavailable",
  "data-unwritable",
  "version-mismatch",
  "bug",
]);
const CLONE_POLL_MS = 250;

/** Has the builder deploy a run's commit, and records the outcome. Throws if it cannot record. */
export async function attempt(
  parts: AttemptParts,
  work: Work,
  access: Access,
  signal: AbortSignal,
): Promise<void> {
  const { repository, branch, run, builder } = work;
  const [secret, { job, of }] = [randomBytes(32), branch];
  const named = { job, run: run.id, attempt: run.attempts + 1 };
  const digest = createHash("sha256").update(secret).digest("hex");
  // The first question makes the CA, which ends all tokens that exist by then.
  const token = formatApiToken({ secret, fingerprint: await parts.fingerprint() });
  await write(parts, { kind: "git-begin", ...named, node: builder.id, digest });
  const output = { stdout: "", stderr: "" };
  let failure: Fault | null = null;
  try {
    if (job !== of) await awaitClone(parts, work, signal);
    const { commit, branch: name = branch.branch } = run;
    const [domain, { files }] = [previewDomain(repository, branch), repository];
    const order = { kind: "deploy", job, of, branch: name, commit, files, domain, access } as const;
    const grants = parts.loop.node.replica.state.tokens.get(tokenIdOf(digest))?.grants ?? [];
    const messages = parts.openRunner(builder, { order, token, grants }, nothing(), signal);
    for await (const message of messages) {
      const each: ChannelOutput = decodeOutput(message, JSON.parse);
      if (each.kind !== "stdout" && each.kind !== "stderr") continue;
      output[each.kind] = (output[each.kind] + Buffer.from(each.data).toString()).slice(
        -LIMITS[each.kind],
      );
    }
  } catch (error) {
    const isLate = signal.reason instanceof DOMException && signal.reason.name === "TimeoutError";
    const lost = fault("unreachable", `The attempt on ${builder.name} was interrupted`, "");
    if (isLate) failure = fault("too-large", "It has taken more than an hour", "");
    else failure = signal.aborted ? lost : faultOf(error);
  }
  const results = output.stdout.split("\n").filter(Boolean);
  const { fault: reason = failure, ...facts } = runnerResultSchema.parse(
    Object.assign({}, ...results.map((line): unknown => JSON.parse(line))),
  );
  // The hint for a missing grant is about tokens, and the cause has the one for repositories.
  const hint = reason?.hint && !("grants" in reason.details) ? `Hint: ${reason.hint}\n` : "";
  const ending = reason === null ? "" : `Error: ${reason.message}\n${hint}`;
  const log = plainLines(output.stderr + ending)
    .slice(-MAX_LOG_CHARACTERS)
    .toWellFormed();
  await write(parts, {
    kind: "git-end",
    ...named,
    ...facts,
    log,
    failure: reason && failureOf(reason, work),
  });
}

const LIMITS = { stdout: Infinity, stderr: MAX_LOG_CHARACTERS } as const;

async function* nothing(): AsyncIterable<Uint8Array> {}

function failureOf(
  { code, message, details }: Fault,
  { repository, branch }: Work,
): CommandOf<"git-end">["failure"] {
  const grants = tokenRightsSchema.shape.grants.safeParse(details["grants"]).data ?? [];
  const [first = ""] = message.split("\n");
  const allowing = shellLine(["orch", "git", "allow", repository.job]);
  const cause =
    grants.length === 0
      ? first
      : sentences(
          `It needs ${listInWords(grants)}`,
          branch.job === branch.of
            ? `An admin can allow that with \`${allowing}\``
            : "A preview gets nothing that leads out of its own job",
        );
  return {
    cause: plain(cause).slice(0, MAX_CAUSE_CHARACTERS).toWellFormed(),
    grants,
    isTransient: TRANSIENT.has(code),
  };
}

/** Makes the clone that a preview begins as, unless it has one, and waits until it is complete. */
async function awaitClone(
  { loop, askRepository }: AttemptParts,
  { repository, branch, run }: Work,
  signal: AbortSignal,
): Promise<void> {
  const { job: name, of } = branch;
  if (isolationOf(loop.node.replica.state, name) === undefined) {
    const domain = previewDomain(repository, branch) ?? undefined;
    const input = { name, domain, allowed: repository.previews?.allowed ?? [] };
    const key = `${cloneKeyOf(branch)}${run.id} ${run.attempts}`;
    await Array.fromAsync(
      askRepository({ kind: "clone", purpose: "clone", of, key, input }, signal),
    );
  }
  for (;;) {
    const clone = loop.node.replica.state.clones.get(name);
    if (clone?.phase === "done") return;
    if (clone?.failure) throw new OrchError(clone.failure);
    if (clone === undefined || clone.phase === "gone")
      throw new OrchError(fault("version-mismatch", `The preview ${name} was removed`, ""));
    await pause(CLONE_POLL_MS, signal);
    signal.throwIfAborted();
  }
}
