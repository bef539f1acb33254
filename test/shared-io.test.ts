import { expect, test } from "vitest";
import { offences } from "./fixtures/offences.ts";
import { codeOf, isIn, PRODUCT, read } from "./fixtures/sources.ts";

interface Shared {
  readonly name: string;
  readonly copy: RegExp;
  readonly example: string;
  /** Files that look like a copy, but do something else. */
  readonly others?: readonly string[];
}

const SHARED: readonly Shared[] = [
  {
    name: "replaceFile",
    copy: /\bwriteFile(Sync)?\([^]{0,400}?\brename(Sync)?\(/,
    example: "await writeFile(draft, text);\nawait rename(draft, path);",
    // The first links its draft, so that the first of two writers wins.
    // The second also writes links and mounted files, in a folder that a task can change.
    others: ["cli/submit/origin.ts", "node/features/artifacts/edits/live-path.ts"],
  },
  { name: "runProgram", copy: /\bexecFile\b/, example: "promisify(execFile)(program);" },
  {
    name: "pause",
    copy: /\bdelay\(.*\)\s*\.catch\(/,
    example: "await delay(5, null, { signal }).catch(() => null);",
  },
  {
    name: "the name delay, which these rules search for",
    copy: /\bimport \{[^}]*\bsetTimeout\b(?! as delay\b)/,
    example: 'import { setTimeout as sleep } from "node:timers/promises";',
  },
  {
    name: "poll, which outlasts a silent cluster",
    copy: /^(?=[^]*\bpollUntil\()(?=[^]*\bclient\s*\.(get|find|ask|write)\()/,
    example: "await pollUntil(async () => isDone(await client.get(path)), 50, 5);",
  },
  {
    name: "pollUntil or poll",
    // The body of a loop is what is indented below its head.
    copy: /^( *)(while \(|do \{|for \((.*;|$))(.*\n+\1[ )])*?.*\bawait delay\(/m,
    example: "while (isBusy()) {\n if (performance.now() > endMs) return;\n await delay(5);\n}",
    others: [
      "cli/client/poll.ts",
      // They repeat an action that has failed.
      "cli/client/client.ts",
      "cli/commands/machine/dev.ts",
      "cli/hide-token.ts",
      "node/api/docker/objects/volumes.ts",
      "node/api/docker/relay/main.ts",
      "node/api/docker/server/questions.ts",
      "node/features/artifacts/transfers.ts",
      "node/features/secrets/recent-seals.ts",
      "node/host/entry/rejoin.ts",
      "node/host/upgrade/methods.ts",
      "runtime/data/capture/pause-notes.ts",
      "runtime/docker/hooks.ts",
      "runtime/docker/data/volume-store.ts",
      // They pace their work.
      "cli/commands/jobs/stats.ts",
      "cli/watch/watch-list.ts",
      "node/features/overlay/agent/sockets.ts",
      "node/features/overlay/firewall/nudge.ts",
      "runtime/docker/podman.ts",
      "runtime/docker/data/volumes.ts",
      // They poll, but need a result, a clock or a kind of limit that `pollUntil` lacks.
      "node/api/volume-deletion.ts",
      "node/features/ingress/fleet.ts",
      "node/features/overlay/drain/drain.ts",
      "node/host/upgrade/installer.ts",
      "node/machine/given-name.ts",
      "node/machine/readiness.ts",
      "runtime/daemon/launch.ts",
      "runtime/docker/channels.ts",
      "runtime/lease-watchdog/watchdog.ts",
    ],
  },
  {
    name: "mapParallel",
    copy: /Promise\.all\(\s*Array\.from\(\{ length/,
    example: "await Promise.all(Array.from({ length: 8 }, work));",
    // Each worker ends at its first success.
    others: ["node/features/artifacts/uploads.ts"],
  },
  {
    name: "backoffMs",
    copy: /(Ms|MS[.\w]*) (\* 2 \*\*|\*= 2|<<) ?|Math\.min\((.*, )?(2 \* [\w.#]+Ms|[\w.#]+Ms \* 2)[,)]/,
    example: "waitMs = Math.min(2 * waitMs, LAST_MS);",
  },
];

function copies(file: string, text: string): string[] {
  const code = codeOf(text, "without strings");
  const found = SHARED.filter(({ copy, others = [] }) => !isIn(file, others) && copy.test(code));
  return found.map(({ name }) => `use ${name}`);
}

test("no file has its own copy of shared I/O", () => {
  const files = PRODUCT.filter((file) => !isIn(file, ["io/", "lib/backoff.ts"]));
  expect(offences(files, (file) => copies(file, read(file)))).toEqual([]);
});

test.each([
  "for (;;) {\n  if (await isDone()) return;\n  await delay(5);\n}",
  "for (; ; await delay(5)) if (await isDone()) return;",
  "do {\n  await delay(5);\n} while (isBusy());",
])("the loop %j is found", (loop) => {
  expect(copies("cli/a.ts", loop)).toEqual(["use pollUntil or poll"]);
});

test.each(SHARED)("no exception to $name is out of date", ({ copy, others = [] }) => {
  expect(others.filter((file) => !copy.test(codeOf(read(file), "without strings")))).toEqual([]);
});

test.each(SHARED)("a copy of $name is found", ({ name, example }) => {
  expect(copies("node/a.ts", example)).toEqual([`use ${name}`]);
});
