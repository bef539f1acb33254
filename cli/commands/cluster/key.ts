import { randomUUID } from "node:crypto";
import type { KeyRotationView } from "../../../contract/access/keys.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { listInWords, someInWords } from "../../../lib/words.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { note, printJson } from "../../output/output.ts";
import { rotateJoinToken } from "./node.ts";
import { follow } from "../../wait/follow.ts";

const WAIT_MS = 120_000;
const POLL_MS = 250;

/**
 * The old join token would let a machine join and get the new keys, so it goes first. The admin
 * token goes last, because this command may be using it.
 */
const ORDER = ["join-token", "connection", "sealing", "api-ca", "admin-token"] as const;
export type KeyName = (typeof ORDER)[number];

type Pending = readonly (Omit<KeyRotationView["pending"][number], "problem"> & {
  readonly problem?: string | null;
})[];

interface Rotation {
  readonly title: string;
  /** Begins the rotation. Returns a function that says which nodes may still have the old key. */
  readonly begin: (client: Client) => Promise<() => Promise<Pending>>;
  /** What the user must know afterwards. */
  readonly next: string;
  /** What a node that is down does when it returns. */
  readonly onReturn: string;
}

const NOBODY = async (): Promise<Pending> => [];

/** Repeats a write with the same idempotency key, which begins one rotation only. */
function repeating(key: "sealing" | "admin-token"): Rotation["begin"] {
  return async (client) => {
    const options = { key: randomUUID() };
    return async () => (await client.write(`POST /v1/keys/${key}/rotate`, {}, options)).pending;
  };
}

const ROTATIONS: Readonly<Record<KeyName, Rotation>> = {
  "join-token": {
    title: "join token",
    begin: (client) => rotateJoinToken(client).then(() => NOBODY),
    next: "`orch node token` prints the new one.",
    onReturn: "",
  },
  connection: {
    title: "connection key",
    begin: async (client) => {
      await client.write("POST /v1/keys/connection/rotate", {});
      return async () => (await client.get("/v1/keys/connection")).pending;
    },
    next: "",
    onReturn: "gets the new connection key from a member that it knows",
  },
  sealing: {
    title: "sealing key",
    begin: repeating("sealing"),
    next: "If you keep a copy of sealing.key, make a new one.",
    onReturn: "deletes the old sealing key, and fetches the new one if it holds the log",
  },
  "api-ca": {
    title: "CA of the API",
    begin: (client) => client.write("POST /v1/api-ca/rotate", {}).then(() => NOBODY),
    next: "No API token works any longer. Make new ones with `orch token create`.",
    onReturn: "",
  },
  "admin-token": {
    title: "admin token",
    begin: repeating("admin-token"),
    next: "Each node has its new one in admin.token.",
    onReturn: "accepts its old admin token until it reaches the manager, and then replaces it",
  },
};

/** `orch key rotate [KEY…]` */
export async function keyRotate(context: CommandContext, names: readonly KeyName[]): Promise<void> {
  const { json, quiet } = context;
  const chosen = ORDER.filter((name) =>
    names.length === 0 ? name !== "api-ca" : names.includes(name),
  );
  const results = [];
  for (const [at, key] of chosen.entries()) {
    const { title, next, onReturn } = ROTATIONS[key];
    const down = (await rotate(context, key, chosen.slice(at + 1))).map(({ name }) => name);
    results.push({ key, down });
    if (json || quiet) continue;
    note(`The ${title} was replaced. ${next}`.trim());
    if (down.length === 1) note(`  ${listInWords(down)} is down. When it returns, it ${onReturn}.`);
    if (down.length > 1) note(`  ${listInWords(down)} are down. Each that returns ${onReturn}.`);
  }
  if (json) printJson(results);
}

/** Returns the nodes that are down. Throws OrchError if another node keeps the old key. */
async function rotate(
  context: CommandContext,
  key: KeyName,
  later: readonly KeyName[],
): Promise<Pending> {
  const { title, begin } = ROTATIONS[key];
  const look = await begin(context.client);
  const options = { limitMs: context.timeoutMs ?? WAIT_MS, everyMs: POLL_MS };
  let awaited: Pending = [];
  const pending = await follow(context, look, options, (all) => {
    const before = awaited;
    awaited = all.filter(({ isDown }) => !isDown);
    // A problem may pass, such as a key that a new manager is about to fetch.
    const isStuck = before.length > 0 && [...before, ...awaited].every(hasProblem);
    if (awaited.length === 0 || isStuck) return [];
    return [{ key: title, text: `waiting for ${someInWords(awaited.map(({ name }) => name))}` }];
  });
  if (awaited.length === 0) return pending;
  const reasons = awaited.map(({ name, problem }) => `  ${name}: ${problem ?? "not done yet"}`);
  const message = [`Not every node has given up the old ${title}`, ...reasons].join("\n");
  const rest = [key, ...later].join(" ");
  const hint = `The nodes keep trying. Remove the cause, and run \`orch key rotate ${rest}\`.`;
  throw new OrchError(fault("unknown", message, hint, { key, nodes: awaited }));
}

function hasProblem({ problem = null }: Pending[number]): boolean {
  return problem !== null;
}
