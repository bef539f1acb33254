import { expect, it } from "vitest";
import { idOf, nodeFacts } from "../../test/fixtures/cluster.ts";
import type { Request } from "../core/request.ts";
import { sendWithinLevel } from "./level-gate.ts";

const NODES = [
  { name: "a", version: "0.1.0" },
  { name: "b", version: "0.2.0+abc" },
  { name: "c", version: "0.1.0" },
];

async function send(request: Request, knownLevel: number, status: object) {
  const sent: string[] = [];
  const response = await sendWithinLevel(request, knownLevel, async (each) => {
    sent.push(each.kind === "read" ? each.query.kind : each.kind);
    const cluster = { version: "0.1.0", log: { featureLevel: 1 }, ...status };
    return { kind: "ok", index: 1, manager: "a", body: sent.at(-1) === "nodes" ? NODES : cluster };
  });
  return { sent, response };
}

it("asks nothing before a request that the known level allows", async () => {
  expect((await send({ kind: "transfer", node: null }, 1, {})).sent).toEqual(["transfer"]);
  expect((await send({ kind: "finalize" }, 2, {})).sent).toEqual(["finalize"]);
});

it("does not send a manager of release 0.1.0 what it cannot read, and names the old nodes", async () => {
  expect(await send({ kind: "finalize" }, 1, {})).toMatchObject({
    sent: ["cluster", "nodes"],
    response: { fault: { code: "too-old", details: { outdated: ["a", "c"] } } },
  });
});

it.for([{ log: { featureLevel: 2 } }, { upgrade: { level: 2, outdated: [], unheard: [] } }])(
  "sends finalize to a manager whose status has %j",
  async (status) => {
    expect((await send({ kind: "finalize" }, 1, status)).sent).toEqual(["cluster", "finalize"]);
  },
);

const ADMISSION = {
  kind: "node-admit",
  node: idOf("d"),
  facts: nodeFacts("d"),
  joinSecret: "s",
} as const;

it.for<Request>([
  // An older manager would ignore the role, and admit a full member.
  { kind: "write", key: "k", command: { ...ADMISSION, role: "worker" } },
  { kind: "write", key: "k", command: { kind: "member-secret-renew" } },
  { kind: "read", query: { kind: "worker-token" }, stale: false },
])("refuses workers and a new connection key below level 3 (%#)", async (request) => {
  const status = { log: { featureLevel: 2 }, upgrade: { level: 3, outdated: ["a"], unheard: [] } };
  expect(await send(request, 2, status)).toMatchObject({
    sent: ["cluster"],
    response: { fault: { code: "too-old" } },
  });
  expect((await send(request, 3, status)).response.kind).toBe("ok");
});
