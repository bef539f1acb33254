import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { nextNotification } from "../../conditions/notifications.ts";
import { assert, present } from "../../lib/assert.ts";
import { dueWork, isNews } from "../../scheduler/git-work.ts";
import { idOf, jobPut, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { tokenCreate, withToken } from "../../test/fixtures/tokens.ts";
import { isolationOf } from "../data/clones.ts";
import { MAX_ATTEMPTS, type RepositorySettings } from "../git/repository.ts";
import { NAME } from "../names.ts";
import { SnapshotDecoder, snapshotChunks } from "../snapshot/snapshot.ts";
import { tokenIdOf } from "../tokens.ts";
import { previewName } from "./git/previews.ts";

const DAY_MS = 86_400_000;
const SEALED = "A".repeat(80);
const PREVIEWS = {
  pattern: "pr/*",
  domain: "pv.test",
  max: 2,
  lifetimeMs: DAY_MS,
  isClone: false,
  allowed: [],
};

const sha = (n: number) => n.toString(16).padStart(40, "0");

/** The cluster, and what the manager's node and its builders send to it. */
class Scene extends TestCluster {
  #tokens = 0;

  constructor(changes: Partial<RepositorySettings> = {}) {
    super();
    for (const name of ["a", "b", "c"]) this.admitWith(name, { drivers: ["docker", "process"] });
    const receiver = { kind: "json", host: "h", delayMs: 1_000, topics: ["deployments"] };
    this.secret("notify:team", receiver);
    this.add(changes);
  }

  secret(name: string, settings: object) {
    const labels = { settings: JSON.stringify(settings) };
    return this.apply({ kind: "secret-put", name, data: SEALED, labels, ifVersion: null });
  }

  add(changes: Partial<RepositorySettings>) {
    const plain = { url: "u", branch: null, files: [], builder: null, previews: null };
    return this.secret("git:shop", { ...plain, grants: ["process"], ...changes });
  }

  get repository() {
    return present(this.state.repositories.get("shop"), "it is followed");
  }

  listing(heads: Readonly<Record<string, number>>) {
    const all = Object.entries(heads).map(([branch, n]) => ({ branch, commit: sha(n) }));
    return { followed: "main", heads: all, hostKeys: "" };
  }

  list(heads: Readonly<Record<string, number>> | null, revision = this.repository.revision) {
    const found = { listing: heads && this.listing(heads), failure: heads ? null : "down" };
    this.apply({ kind: "git-listing", job: "shop", revision, ...found });
  }

  due() {
    return dueWork(this.state, new Map(), idOf("a"), this.now);
  }

  run(job = "shop") {
    return present(this.state.branches.get(job)?.runs[0], "it has a run");
  }

  begin(job = "shop") {
    const { id, attempts, commit } = this.run(job);
    const digest = createHash("sha256")
      .update(String(this.#tokens++))
      .digest("hex");
    const named = { job, run: id, attempt: attempts + 1 };
    const node = this.due().find(({ branch }) => branch.job === job)?.builder.id ?? idOf("b");
    this.apply({ kind: "git-begin", ...named, node, digest });
    const service = serviceSpec("web", { image: "web", environment: { COMMIT: commit } });
    return {
      submit: (name = job) => this.apply(jobPut(name, service), null, { token: tokenIdOf(digest) }),
      end: (failure: { isTransient: boolean; grants?: string[] } | null = null) =>
        this.apply({
          kind: "git-end",
          ...named,
          log: "log",
          failure: failure && { cause: "it broke", grants: [], ...failure },
        }),
    };
  }

  deploy(job = "shop") {
    const attempt = this.begin(job);
    assert(attempt.submit().kind === "done", "the commit is submitted");
    attempt.end();
    this.judge(job, null);
  }

  judge(job: string, cause: string | null) {
    const { index } = present(this.state.deploymentOf(job), "it is deployed");
    const jobIndex = this.state.jobs.get(job)?.modifiedIndex ?? 0;
    const failure = cause === null ? null : { code: "update-rolled-back", cause, task: null };
    this.apply({ kind: "deployment-end", job, index, jobIndex, failure });
  }

  get running() {
    return this.state.jobs.get("shop")?.spec.services[0]?.environment["COMMIT"];
  }

  get previews() {
    return [...this.state.branches.keys()].filter((job) => job !== "shop").toSorted();
  }

  get receiver() {
    return present(this.state.receivers.get("team"), "it exists");
  }
}

test("a commit is deployed with a token that ends with its attempt", () => {
  const scene = new Scene();
  scene.list({ main: 1 });
  const attempt = scene.begin();
  expect([...scene.state.tokens.values()]).toMatchObject([{ jobs: ["shop"], grants: ["process"] }]);
  expect(attempt.submit("other")).toMatchObject({ fault: { code: "forbidden" } });
  attempt.submit();
  attempt.end();
  expect([scene.run().status, scene.state.tokens.size]).toEqual(["deploying", 0]);
  scene.judge("shop", null);
  expect(scene.run()).toMatchObject({ status: "deployed", version: 1, log: "log" });
  expect(scene.receiver.notes).toEqual([expect.stringContaining("shop runs version 1")]);
  expect(isNews(scene.state, scene.repository, scene.listing({ main: 1 }), scene.now)).toBe(false);
});

test("a rollback holds until the next push, also against a builder that was cut off", () => {
  const scene = new Scene();
  scene.list({ main: 1 });
  scene.deploy();
  scene.list({ main: 2 });
  const cutOff = scene.begin();
  scene.deploy();
  scene.apply({ kind: "job-rollback", job: "shop", to: null, ifVersion: null });
  expect(cutOff.submit()).toMatchObject({ fault: { code: "unauthorized" } });
  scene.list(null);
  scene.list({ main: 2 });
  expect([scene.running, scene.due()]).toEqual([sha(1), []]);
  scene.list({ main: 3 });
  scene.deploy();
  expect(scene.running).toBe(sha(3));
});

test("a failed commit is told once, and not tried again", () => {
  const scene = new Scene();
  scene.list({ main: 1 });
  const attempt = scene.begin();
  for (const _ of [1, 2]) attempt.end({ isTransient: false });
  scene.list({ main: 1 });
  expect([scene.run().status, scene.due()]).toEqual(["failed", []]);
  const facts = { problems: [], sightings: { goneForMs: () => 0 }, lastRun: () => null };
  const told = nextNotification(scene.receiver, { ...facts, timeMs: scene.now });
  expect(told?.news.problems).toMatchObject([{ diagnosis: { arguments: ["git", "log", "shop"] } }]);
});

test("a commit that is not to blame is tried on other builders, but not for ever", () => {
  const scene = new Scene();
  scene.list({ main: 1 });
  const builders: unknown[] = [];
  while (scene.due().length > 0) {
    scene.begin().end({ isTransient: true });
    builders.push(scene.run().node);
    expect(scene.due()).toEqual([]);
    scene.now += 600_000;
  }
  expect(builders).toHaveLength(MAX_ATTEMPTS);
  expect(builders.filter((node, at) => node === builders[at - 1])).toEqual([]);
  expect([scene.run().status, scene.receiver.deployments.length]).toEqual(["failed", 1]);
});

test("a commit that kills its manager each time fails in the end", () => {
  const scene = new Scene();
  scene.list({ main: 1 });
  for (let left = 20; left > 0 && scene.due().length > 0; left--) scene.begin();
  expect(scene.run()).toMatchObject({ status: "failed", attempts: MAX_ATTEMPTS });
  expect(scene.state.tokens.size).toBe(0);
});

test("a release that goes back gives its commit the cause", () => {
  const scene = new Scene();
  scene.list({ main: 1 });
  scene.begin().submit();
  scene.judge("shop", "web has crashed");
  expect(scene.run()).toMatchObject({ status: "failed", cause: "web has crashed" });
});

test("a removed job and a restored cluster deploy nothing until a user asks", () => {
  const scene = new Scene();
  scene.list({ main: 1 });
  scene.deploy();
  scene.apply({ kind: "job-remove", job: "shop", force: true });
  scene.list({ main: 2 });
  expect(scene.due()).toEqual([]);
  scene.apply({ kind: "git-deploy", job: "shop" });
  expect(scene.due()).toEqual([]);
  scene.list({ main: 2 });
  expect(scene.due()).toMatchObject([{ run: { commit: sha(2) } }]);

  const restored = new TestCluster();
  const { name, data, labels } = present(scene.state.secrets.get("git:shop"), "it is stored");
  restored.apply({ kind: "secret-restore", name, data, labels, version: 1 });
  expect(restored.state.repositories.get("shop")?.pause).toBe("restored");
});

test("a preview is isolated, and has none of the job's grants that lead out of it", () => {
  const grants = ["secret=db", "host-path=/srv", "domain=shop.test", "port=80", "image=acme/*"];
  const scene = new Scene({ previews: PREVIEWS, grants });
  scene.list({ main: 1, "pr/One": 2 });
  scene.begin("shop-pr-one");
  expect([...scene.state.tokens.values()]).toMatchObject([
    { jobs: ["shop-pr-one"], grants: ["image=acme/*", "site", "domain=pr-one.pv.test"] },
  ]);
  const terms = { of: "shop", domain: "pr-one.pv.test", allowed: [], data: [] };
  expect(isolationOf(scene.state, "shop-pr-one")).toMatchObject(terms);
});

test("a preview goes only with a successful listing, or when its time is up", () => {
  const scene = new Scene({ previews: PREVIEWS });
  const heads = { main: 1, "pr/a": 2, "pr/b": 3 };
  scene.list(heads);
  scene.begin("shop-pr-a");
  scene.list(null);
  scene.now += DAY_MS / 2;
  scene.list({ ...heads, "pr/c": 4 });
  expect(scene.previews).toEqual(["shop-pr-a", "shop-pr-b"]);
  scene.list({ main: 1, "pr/b": 3, "pr/c": 4 });
  expect(scene.previews).toEqual(["shop-pr-b", "shop-pr-c"]);
  expect([scene.state.clones.get("shop-pr-a")?.phase, scene.state.tokens.size]).toEqual([
    "stop",
    0,
  ]);
  scene.now += DAY_MS / 2;
  const same = scene.listing({ main: 1, "pr/b": 3, "pr/c": 4 });
  expect(isNews(scene.state, scene.repository, same, scene.now)).toBe(true);
  scene.list({ main: 1, "pr/b": 3, "pr/c": 4 });
  expect(scene.previews).toEqual(["shop-pr-c"]);
  scene.list({ main: 1, "pr/b": 5, "pr/c": 4 });
  expect(scene.previews).toEqual(["shop-pr-b", "shop-pr-c"]);
});

test("a preview never takes a user's job, nor removes it", () => {
  const scene = new Scene({ previews: PREVIEWS });
  scene.put("shop-pr-a", serviceSpec("db"));
  scene.list({ main: 1, "pr/a": 2, "pr/b": 3 });
  expect(scene.previews).toEqual([expect.stringMatching(/^shop-pr-a-\w{6}$/), "shop-pr-b"]);
  scene.put("shop-pr-b", serviceSpec("db"));
  expect(scene.begin("shop-pr-b").submit()).toMatchObject({ kind: "refused" });
  expect(scene.run("shop-pr-b").cause).toContain("has taken the name");
  scene.apply({ kind: "secret-remove", name: "git:shop", ifVersion: null });
  const jobs = [...scene.state.jobs.values()].map(({ name, stopped }) => [name, stopped]);
  expect(jobs).toEqual([
    ["shop-pr-a", []],
    ["shop-pr-b", []],
  ]);
});

test("every branch gives a preview a name that is valid and free", async () => {
  const job = fc.stringMatching(NAME);
  await fc.assert(
    fc.property(job, fc.string({ unit: "binary", minLength: 1 }), (of, branch) => {
      const first = previewName(of, branch, (name) => name === of);
      const second = previewName(of, branch, (name) => name === of || name === first);
      for (const name of [first, second]) expect(name).toMatch(NAME);
      expect(new Set([of, first, second]).size).toBe(3);
    }),
  );
});

test("a deploy token needs a grant for variables, and never changes a repository", () => {
  const scene = new Scene();
  for (const grants of [[], ["variables"]])
    scene.apply(tokenCreate(`t${grants.length}`, { role: "deploy", jobs: ["shop"], grants }));
  const put = (token: string, name: string) =>
    scene.apply({ kind: "secret-put", name, data: SEALED, ifVersion: null }, null, withToken(token))
      .kind;
  const names = ["env:shop", "preview-env:shop", "source:shop", "env:blog", "git:shop", "plain"];
  expect(names.filter((name) => put("t0", name) === "done")).toEqual(["source:shop"]);
  expect(names.filter((name) => put("t1", name) === "done")).toEqual(names.slice(0, 3));
});

test("whatever managers and builders do, the newest commit wins and no older one follows", async () => {
  const kinds = ["push", "poll", "answer", "down", "begin", "submit", "end", "fail"] as const;
  const step = fc.tuple(fc.constantFrom(...kinds), fc.nat(5));
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
      const scene = new Scene();
      const attempts: ReturnType<Scene["begin"]>[] = [];
      // The listings that managers have made, and have yet to write.
      const polls: (readonly [head: number, revision: number])[] = [];
      let head = 1;
      for (const [kind, nth] of steps) {
        const [before = "", attempt, poll] = [
          scene.running,
          attempts.at(-1 - nth),
          polls.at(-1 - nth),
        ];
        scene.now += 600_000;
        if (kind === "push") head++;
        if (kind === "poll") polls.push([head, scene.repository.revision]);
        if (kind === "answer" && poll) scene.list({ main: poll[0] }, poll[1]);
        if (kind === "down") scene.list(null);
        if (kind === "begin" && scene.due().length > 0) attempts.push(scene.begin());
        if (kind === "submit") attempt?.submit();
        if (kind === "end" || kind === "fail") attempt?.end({ isTransient: kind === "end" });
        expect((scene.running ?? "") >= before).toBe(true);
        const active = scene.state.branches.get("shop")?.runs.filter(({ token }) => token) ?? [];
        expect(scene.state.tokens.size).toBe(active.length);
      }
      scene.list({ main: ++head });
      scene.deploy();
      for (const attempt of attempts) attempt.submit();
      expect(scene.running).toBe(sha(head));
      const decoder = new SnapshotDecoder();
      for (const chunk of snapshotChunks(scene.state.freeze())) decoder.add(chunk);
      expect([...decoder.finish().branches]).toEqual([...scene.state.branches]);
    }),
    { numRuns: 300 },
  );
});

test("a receiver that asks for it hears of images once a week", () => {
  const scene = new Scene();
  scene.secret("notify:news", { kind: "json", host: "h", delayMs: 1_000, topics: ["images"] });
  for (const [days, note] of [
    [0, "first"],
    [6, "early"],
    [1, "second"],
  ] as const) {
    scene.now += days * DAY_MS;
    scene.apply({ kind: "receiver-images", notes: [note] });
  }
  const notes = [...scene.state.receivers.values()].map((row) => [row.name, row.notes]);
  expect(notes).toEqual([
    ["team", undefined],
    ["news", ["first", "second"]],
  ]);
});

test("a rollback ends a build, and holds when the settings change", () => {
  const scene = new Scene();
  for (const main of [1, 2]) {
    scene.list({ main });
    scene.deploy();
  }
  scene.list({ main: 3 });
  const building = scene.begin();
  scene.apply({ kind: "job-rollback", job: "shop", to: null, ifVersion: null });
  expect(building.submit()).toMatchObject({ kind: "refused" });
  scene.add({ builder: "c" });
  scene.list({ main: 3 });
  expect([scene.running, scene.due()]).toEqual([sha(1), []]);
  scene.apply({ kind: "git-deploy", job: "shop" });
  expect(scene.due()).toHaveLength(1);
  expect(scene.state.branches.get("shop")?.isHeld).toBeUndefined();
});

test.each(["pr-a.pv.test", "*.pv.test"])("a preview takes no visitors from %s", (domain) => {
  const scene = new Scene({ previews: PREVIEWS });
  const routes = [{ domain, path: "", port: 80 }];
  scene.put("site", serviceSpec("web", { driver: "docker", image: "web", routes }));
  scene.list({ main: 1, "pr/a": 2 });
  scene.begin("shop-pr-a");
  expect(scene.run("shop-pr-a").cause).toBe("Another job serves pr-a.pv.test");
});

test("a user's job cannot take the name of a preview whose first build has failed", () => {
  const scene = new Scene({ previews: PREVIEWS });
  scene.list({ main: 1, "pr/a": 2 });
  scene.begin("shop-pr-a").end({ isTransient: false });
  const outcome = scene.apply(jobPut("shop-pr-a", serviceSpec("db")));
  expect(outcome).toMatchObject({ fault: { message: expect.stringContaining("a preview of") } });
});

test("a preview's build does not hold up the followed branch", () => {
  const scene = new Scene({ previews: PREVIEWS });
  scene.list({ main: 1, "pr/a": 2 });
  const busy = new Map([["shop-pr-a", present(scene.due()[0], "main is due").builder.id]]);
  const [work] = dueWork(scene.state, busy, idOf("a"), scene.now);
  expect(work?.branch.job).toBe("shop");
  expect(work?.builder.id).not.toBe(busy.get("shop-pr-a"));
});

test("a preview expires while the host is down, and loses a permission with its repository", () => {
  const scene = new Scene({ previews: { ...PREVIEWS, allowed: ["outbound"] } });
  scene.list({ main: 1, "pr/a": 2 });
  scene.begin("shop-pr-a");
  scene.add({ previews: PREVIEWS });
  expect(isolationOf(scene.state, "shop-pr-a")?.allowed).toEqual([]);
  expect(isNews(scene.state, scene.repository, null, scene.now)).toBe(false);
  scene.now += DAY_MS;
  expect(isNews(scene.state, scene.repository, null, scene.now)).toBe(true);
  scene.list(null);
  expect(scene.previews).toEqual([]);
});

test("a deployment fails if the variables were written since it has read them", () => {
  const scene = new Scene();
  const write = (data: string, ifVersion: number) =>
    scene.apply({ kind: "secret-put", name: "env:shop", data: data.repeat(80), ifVersion }).kind;
  const put = { ...jobPut("shop", serviceSpec("web")), stamp: { variables: 2 } };
  expect([write("A", 0), write("B", 1)]).toEqual(["done", "done"]);
  expect(scene.apply({ ...put, ifVariables: 1 }).kind).toBe("refused");
  expect(scene.apply({ ...put, ifVariables: 2 }).kind).toBe("done");
  expect(write("C", 2)).toBe("refused");
});

test("a commit that has got its grants leaves no failure behind", () => {
  const scene = new Scene();
  scene.list({ main: 1 });
  scene.begin().end({ isTransient: false, grants: ["port=80"] });
  scene.add({ grants: ["process", "port=80"] });
  scene.list({ main: 1 });
  scene.deploy();
  expect(scene.state.branches.get("shop")?.runs).toMatchObject([{ status: "deployed" }]);
});
