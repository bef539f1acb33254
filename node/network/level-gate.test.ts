import { expect, it } from "vitest";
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
