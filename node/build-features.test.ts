import { describe, expect, it } from "vitest";
import { fault, OrchError } from "../lib/errors.ts";
import { memoryBackend, MemoryNode } from "../test/fixtures/api-server.ts";
import { type Machine, NodeWorld } from "../test/fixtures/node-world.ts";
import { taskView } from "../test/fixtures/views.ts";
import { SealingKey } from "./features/secrets/sealing-key.ts";
import { Vault } from "./features/secrets/vault.ts";

interface Cast {
  readonly node: MemoryNode;
  readonly backend: ReturnType<typeof memoryBackend>;
  readonly manager: Machine;
  readonly worker: Machine;
}

/** A manager, whose backend answers the bulk requests of a worker. */
function cast(): Cast {
  const { world, a: manager } = NodeWorld.founded();
  const worker = world.join("b", manager, { mayVote: false });
  const node = new MemoryNode(world, manager);
  const backend = memoryBackend(node, manager);
  new Vault(new SealingKey("/nonexistent"), () => {}).begin(backend.peers, node.node);
  return { node, backend, manager, worker };
}

async function remove({ node, worker }: Cast): Promise<void> {
  const command = { kind: "node-remove", node: worker.id, force: true } as const;
  await node.request({ kind: "write", key: "remove", command }, 1_000);
}

function ask({ backend, worker }: Cast, request: object): AsyncGenerator<Uint8Array> {
  const payload = Buffer.from(JSON.stringify(request));
  return backend.peers.serve(worker.id, payload, new AbortController().signal);
}

async function* noInput(): AsyncGenerator<Uint8Array> {}

const OPTIONS = { follow: false, tail: null, since: null };
const FILE = {
  kind: "secret",
  external: true,
  name: "db",
  version: 1,
  isFolder: false,
  target: "/run/secrets/db",
  uid: 0,
  gid: 0,
  mode: 0o444,
};
const FORBIDDEN = { fault: { code: "forbidden" } };

describe("a node that is no longer a member", () => {
  it.each([
    { kind: "backup", secrets: null, timeoutMs: 1_000 },
    { kind: "events", since: 0 },
    { kind: "sealing-key" },
    { kind: "seal", name: "db", content: "" },
    { kind: "content", job: "shop", file: FILE },
    { kind: "logs", task: "1-0", options: OPTIONS, node: null },
    { kind: "logs", task: "1-0", options: OPTIONS, node: "id-a" },
    { kind: "measure", tasks: ["1-0"], node: null },
    { kind: "inspect", question: { kind: "status" }, node: null },
  ])("is refused: %o", async (request) => {
    const all = cast();
    await remove(all);
    await expect(ask(all, request).next()).rejects.toMatchObject(FORBIDDEN);
  });

  it.each([null, "id-a"])("cannot open a channel to a task (passed on to %s)", async (node) => {
    const all = cast();
    const request = { kind: "exec", command: ["id"] };
    const payload = Buffer.from(JSON.stringify({ task: "1-0", node, request }));
    const { signal } = new AbortController();
    const open = (): Promise<unknown> => {
      const messages = all.backend.peers.serveChannel(all.worker.id, payload, noInput(), signal);
      return messages[Symbol.asyncIterator]().next();
    };
    // A member is not forbidden, and fails later: the simulated task refuses, or the task's node is
    // unreachable.
    const expected = node === null ? "engine-refused" : "unreachable";
    await expect(open()).rejects.toMatchObject({ fault: { code: expected } });
    await remove(all);
    await expect(open()).rejects.toMatchObject(FORBIDDEN);
  });

  it("gets no more events on a stream that it opened as a member", async () => {
    const all = cast();
    const since = all.manager.node.replica.raft.appliedIndex;
    const events = ask(all, { kind: "events", since });
    const first = events.next();
    await all.node.request({ kind: "write", key: "put", command: PUT }, 1_000);
    expect(await first).toMatchObject({ done: false });
    await remove(all);
    await expect(events.next()).rejects.toMatchObject(FORBIDDEN);
  });
});

const PUT = { kind: "config-put", name: "x", data: "", ifVersion: null } as const;

it.each(["rejected", "stopped"] as const)(
  "the output of a %s task that never started is refused, and the refusal says why",
  async (state) => {
    const { backend, worker } = cast();
    for (const node of ["id-a", worker.id]) {
      const task = taskView({ node, state, startedAt: null, message: "There is no program nginy" });
      const output = backend.logs(task, OPTIONS, new AbortController().signal);
      const message = "Task c-1 never started, so it has no output: There is no program nginy";
      await expect(output[Symbol.asyncIterator]().next()).rejects.toMatchObject({
        fault: { code: "not-found", message },
      });
    }
  },
);

it("a member without an order gets no password of a backup target", async () => {
  const asked = ask(cast(), { kind: "backup-credentials", target: "far" });
  await expect(asked.next()).rejects.toMatchObject(FORBIDDEN);
});

it("a member gets a backup", async () => {
  const lines = [];
  for await (const line of ask(cast(), { kind: "backup", secrets: null, timeoutMs: 1_000 }))
    lines.push(line);
  expect(lines.length).toBeGreaterThan(2);
});

it("a client is told that its node cannot read further events from the manager", async () => {
  const { world, a: manager } = NodeWorld.founded();
  const worker = world.join("b", manager, { mayVote: false });
  world.until("the worker knows the manager", () => worker.node.manager === manager.id);
  const failure = new OrchError(fault("overloaded", "Too many transfers run at once", ""));
  const backend = memoryBackend(new MemoryNode(world, worker), worker, failure);
  const events = backend.events(0, new AbortController().signal);
  await expect(events[Symbol.asyncIterator]().next()).rejects.toBe(failure);
});
