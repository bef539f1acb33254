import { expect, test } from "vitest";
import { jobPut, jobSpec, serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { database, DataScene } from "../../../../test/fixtures/data-scenes.ts";
import { tokenCreate, withToken } from "../../../../test/fixtures/tokens.ts";
import type { Query, Request, Response } from "../../request.ts";

/** Whole nodes with the job `j`, which has data, and tokens for it and for the job `shop`. */
class Asked extends DataScene {
  constructor() {
    super();
    this.startOnB(database({ copies: 1, everyMs: 60_000 }));
    this.write(jobPut("shop", serviceSpec("web")));
    this.write(tokenCreate("eye", { role: "view", lifetimeMs: 300_000 }));
    this.write(tokenCreate("j", { role: "view", jobs: ["j"] }));
    this.write(tokenCreate("ci", { role: "deploy", jobs: ["shop", "web*"] }));
  }

  send(request: Request): Response {
    const id = this.manager.request(request, 5_000);
    this.world.until("an answer", () => this.manager.replies.has(id));
    return this.manager.answer(id);
  }

  /** The body of the answer, or the fault. */
  readAs(token: string, query: Query, stale = false): unknown {
    const response = this.send({ kind: "read", query, stale, ...withToken(token) });
    return response.kind === "ok" ? response.body : response.fault;
  }
}

test("the manager refuses what a role may not read, also in a stale read", () => {
  const scene = new Asked();
  const queries: Query[] = [{ kind: "token" }, { kind: "tokens" }, { kind: "job-spec", job: "j" }];
  for (const query of queries)
    for (const stale of [false, true])
      expect(scene.readAs("eye", query, stale)).toMatchObject({ code: "forbidden" });
  expect(scene.readAs("ci", { kind: "job-spec", job: "shop" })).toMatchObject({ name: "shop" });
  const spec = jobSpec("j", serviceSpec("web"));
  expect(scene.readAs("ci", { kind: "new-ports", spec })).toMatchObject({ code: "forbidden" });
});

test("the plan of a scaling or a rollback is refused as the change would be", () => {
  const scene = new Asked();
  const plans = (job: string): readonly unknown[] => {
    const [own, replicas] = [{ job, ifVersion: null }, { web: 2 }];
    return [
      scene.readAs("ci", { kind: "verb-plan", command: { kind: "job-scale", ...own, replicas } }),
      scene.readAs("ci", { kind: "verb-plan", command: { kind: "job-rollback", ...own, to: 1 } }),
    ];
  };
  expect(plans("shop")).toMatchObject([{ counts: { place: 1 } }, { counts: { place: 0 } }]);
  // A process needs a grant that the token lacks.
  scene.write(jobPut("web1", serviceSpec("web", { image: null, command: ["true"] })));
  for (const job of ["j", "web1"])
    expect(plans(job)).toMatchObject([{ code: "forbidden" }, { code: "forbidden" }]);
});

test("a token expires for reads without any log entry", () => {
  const scene = new Asked();
  expect(scene.readAs("eye", { kind: "jobs" })).toHaveLength(2);
  scene.world.pass(300_000);
  expect(scene.readAs("eye", { kind: "jobs" })).toMatchObject({ details: { reason: "expired" } });
});

test("a digest must match in full, and not only in the part that is the id", () => {
  const [scene, { digest }] = [new Asked(), tokenCreate("eye")];
  const holder = (text: string) =>
    scene.send({ kind: "read", query: { kind: "token-holder", digest: text }, stale: false });
  expect(holder(digest)).toMatchObject({ body: { name: "eye" } });
  expect(holder(digest.slice(0, 16).padEnd(64, "0"))).toMatchObject({ kind: "refused" });
});

test("data and its operations are shown only to the tokens of their job", () => {
  const scene = new Asked();
  scene.world.pass(120_000);
  const queries: Query[] = [
    { kind: "volumes", volume: null },
    { kind: "volume-data", volume: null },
    { kind: "volume-data", volume: "j_files" },
    { kind: "data-operations", index: null },
  ];
  const shown = (token: string) =>
    queries.map((query) => JSON.stringify(scene.readAs(token, query)).includes('"job":"j"'));
  expect(shown("j")).toEqual([true, true, true, true]);
  expect(shown("ci")).toEqual([false, false, false, false]);
});

test("conditions keep the nodes, and lose foreign jobs and the words of a receiver", () => {
  const scene = new Asked();
  const labels = { settings: JSON.stringify({ kind: "heartbeat", host: "h", delayMs: 30_000 }) };
  const secret = { name: "notify:r", data: "A".repeat(80), labels, ifVersion: null };
  scene.write({ kind: "secret-put", ...secret });
  scene.write({ kind: "receiver-delivery", receiver: "r", id: null, failure: "hook-key" });
  scene.kill("b");
  scene.world.pass(60_000);
  const [own, other] = ["j", "ci"].map((token) =>
    JSON.stringify(scene.readAs(token, { kind: "conditions" })),
  );
  expect(own).toMatch(/data-unavailable/);
  expect(other).toMatch(/node-down/);
  expect(other).toMatch(/receiver-failing/);
  expect(other).not.toMatch(/data-unavailable|hook-key/);
});

test("a missing job is not compared with foreign ones, in reads and in writes", () => {
  const scene = new Asked();
  scene.write(jobPut("blog", serviceSpec("website")));
  const query = { kind: "job", job: "website" } as const;
  const command = { kind: "job-stop", job: "website", service: null } as const;
  expect(JSON.stringify(scene.readAs("eye", query))).toContain("blog");
  const written = scene.send({ kind: "write", key: "k", command, ...withToken("ci") });
  expect(JSON.stringify([scene.readAs("ci", query), written])).not.toContain("blog");
});

test("a token cannot take the idempotency key of another user", () => {
  const scene = new Asked();
  const write = { kind: "write", key: "k", command: jobPut("new", serviceSpec("web")) } as const;
  expect(scene.send({ ...write, ...withToken("eye") })).toMatchObject({ kind: "refused" });
  expect(scene.send({ ...write, isByAdmin: true })).toMatchObject({ kind: "ok" });
  expect(scene.manager.node.replica.state.versionsOf("new")).toMatchObject([{ by: "admin on a" }]);
});
