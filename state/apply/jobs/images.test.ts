import { expect, test } from "vitest";
import { jobPut, jobSpec, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { clusterOf } from "../../../test/fixtures/node-names.ts";
import { OVERLAY_ON } from "../../../test/fixtures/overlay-facts.ts";
import type { ImagePin, ResolvedImage } from "../../services/image.ts";
import type { Outcome } from "../../outcome.ts";
import type { ServiceSpec } from "../../spec.ts";

const A = { digest: `sha256:${"a".repeat(64)}`, id: null };
const B = { digest: `sha256:${"b".repeat(64)}`, id: null };
const BUILT = { digest: null, id: `sha256:${"c".repeat(64)}` };
const PUSHED = { ...A, id: BUILT.id };
const HASHED = { ...BUILT, content: `sha256:${"d".repeat(64)}` };
const IN_CONTAINERD = { ...HASHED, digest: B.digest, id: B.digest };
const ALWAYS = { pull: { kind: "always" } } as const;

type Found = readonly [ResolvedImage["source"], ImagePin] | null;

function put(
  cluster: TestCluster,
  fields: Partial<ServiceSpec>,
  found: Found,
  key?: string,
): Outcome {
  const spec = jobSpec("j", serviceSpec("s", { image: "app:1", ...fields }));
  const images = found === null ? [] : [{ service: "s", source: found[0], pin: found[1] }];
  return cluster.apply(
    { kind: "job-put", spec, images, ifVersion: null, origin: null, isNameGuessed: false },
    key,
  );
}

function pinOf(cluster: TestCluster): ImagePin | undefined {
  return cluster.state.jobs.get("j")?.spec.services[0]?.imagePin;
}

test.each<[string, Partial<ServiceSpec>, ImagePin, Found, ImagePin]>([
  ["a moved tag is not followed", {}, A, ["registry", B], A],
  ["latest is followed", { image: "app" }, A, ["registry", B], B],
  ["always follows a moved tag", ALWAYS, A, ["registry", B], B],
  ["an unchanged tag changes nothing", ALWAYS, A, ["registry", A], A],
  ["a silent registry changes nothing", ALWAYS, A, null, A],
  ["an old copy of the state changes nothing", {}, B, ["job", A], B],
  ["a new build is an update", {}, A, ["engine", BUILT], BUILT],
  ["a build that was pushed gets its digest", {}, BUILT, ["engine", PUSHED], PUSHED],
  ["a loaded copy of the image changes nothing", {}, PUSHED, ["engine", BUILT], PUSHED],
  ["the other store's copy changes nothing", {}, HASHED, ["engine", IN_CONTAINERD], HASHED],
  ["a pin of an older version stays", {}, BUILT, ["engine", HASHED], BUILT],
  ["a pulled copy of the image changes nothing", {}, A, ["engine", PUSHED], A],
])("the same job again: %s", (_, fields, first, found, expected) => {
  const cluster = new TestCluster();
  put(cluster, fields, ["engine", first]);
  expect(put(cluster, fields, found)).toMatchObject({ changed: expected !== first });
  expect(pinOf(cluster)).toEqual(expected);
});

test.each<Partial<ServiceSpec>>([
  { image: "app:2" },
  { image: "app:2", imagePin: A },
  { options: { platform: "linux/arm64" } },
  { pull: { kind: "never" } },
])("a pin does not survive %j", (fields) => {
  const cluster = new TestCluster();
  put(cluster, {}, ["registry", A]);
  put(cluster, fields, null);
  expect(pinOf(cluster)).toBeUndefined();
});

test("a repeated request has its first outcome, although the tag has moved", () => {
  const cluster = new TestCluster();
  const first = put(cluster, ALWAYS, ["registry", A], "key");
  expect(put(cluster, ALWAYS, ["registry", B], "key")).toEqual(first);
  expect(pinOf(cluster)).toEqual(A);
});

test("the period of refresh counts from the last answer that was taken", () => {
  const cluster = new TestCluster();
  const after = (ms: number, pin: ImagePin): ImagePin | undefined => {
    cluster.now += ms;
    put(cluster, { pull: { kind: "refresh", afterMs: 100 } }, ["registry", pin]);
    return pinOf(cluster);
  };
  expect([after(0, A), after(99, B), after(1, A), after(99, B), after(1, B)]).toEqual([
    A,
    A,
    A,
    A,
    B,
  ]);
});

test("a pull causes one event, however long it takes", () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("j", serviceSpec("s"));
  cluster.pass();
  cluster.report(cluster.task("j", "s", 1), "preparing");
  cluster.events.length = 0;
  for (const message of ["pulls a: 1", "pulls a: 2", ""]) {
    cluster.report(cluster.task("j", "s", 1), "preparing", { message });
    expect(cluster.task("j", "s", 1).message).toBe(message);
  }
  expect(cluster.events).toMatchObject([{ message: "pulls a: 1" }]);
});

const SINGLE = { partition: "at-most-one" } as const;
const VOLUME = { kind: "anonymous", target: "/data", readOnly: false } as const;

test.each<[string, Partial<ServiceSpec>, Found, Found, Outcome["kind"]]>([
  ["an unknown image, at most once", SINGLE, ["registry", A], null, "refused"],
  ["an unknown image, with data", { volumes: [VOLUME] }, ["engine", BUILT], null, "refused"],
  ["a known image", SINGLE, ["registry", A], ["registry", B], "done"],
  ["an unknown image, start-first", {}, ["registry", A], null, "done"],
  ["another image that was loaded by hand", SINGLE, null, null, "done"],
])("an update of a running service to %s", (_, fields, before, after, kind) => {
  const cluster = new TestCluster();
  cluster.admit("a");
  put(cluster, fields, before);
  cluster.settle();
  expect(put(cluster, { ...fields, image: "app:2" }, after).kind).toBe(kind);
  expect(cluster.state.jobs.get("j")?.version).toBe(kind === "done" ? 2 : 1);
});

const SENT = { digest: null, id: BUILT.id, content: BUILT.id };
const NO_IMAGE = { message: 'The image "app:1" of j.s.1 is not on this node' };

test.each([
  ["a missing image that was sent again", NO_IMAGE, SENT, true],
  ["a missing image that was not sent", NO_IMAGE, { ...SENT, id: A.digest }, false],
  ["another reason", { message: "The port is taken" }, SENT, false],
])("a slot that is empty for %s, and a new version of the job", (_, why, pin, changed) => {
  const cluster = clusterOf("a");
  const submit = (): Outcome =>
    cluster.apply({
      ...jobPut("j", serviceSpec("s", { image: "app:1" })),
      images: [{ service: "s", source: "engine", pin }],
    });
  submit();
  cluster.pass();
  expect(submit()).toMatchObject({ changed: false });
  cluster.report(cluster.task("j", "s", 1), "rejected", why);
  expect(submit()).toMatchObject({ changed });
  expect(cluster.state.jobs.get("j")?.serviceVersions).toEqual({ s: 1 });
});

test("that new version does not start failed work without retries again", () => {
  const cluster = clusterOf("a");
  const restart = { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 5000 } as const;
  const work = serviceSpec("work", { type: "batch", restart });
  const submit = (): Outcome =>
    cluster.apply({
      ...jobPut("j", serviceSpec("s", { image: "app:1" }), work),
      images: [{ service: "s", source: "engine", pin: SENT }],
    });
  submit();
  cluster.pass();
  const first = cluster.task("j", "work", 1);
  cluster.report(first, "failed", { exitCode: 1, attempts: 1 });
  cluster.report(cluster.task("j", "s", 1), "rejected", NO_IMAGE);
  expect(submit()).toMatchObject({ changed: true });
  cluster.now += 60_000;
  cluster.settle();
  expect(cluster.task("j", "s", 1).state).toBe("running");
  expect(cluster.task("j", "work", 1).id).toBe(first.id);
});

test("a job that is refused leaves nothing behind", () => {
  const cluster = new TestCluster();
  cluster.admitWith("a", { overlay: OVERLAY_ON });
  put(cluster, SINGLE, ["registry", A]);
  cluster.settle();
  const { state } = cluster;
  const tables = [state.jobs, state.configs, state.secrets, state.networks, state.volumes];
  const before = tables.map((table) => [...table.values()]);
  const services = [serviceSpec("s", { image: "typo", ...SINGLE }), serviceSpec("added")];
  const contents = [{ kind: "config", name: "site", data: "YQ" } as const];
  expect(cluster.apply({ ...jobPut("j", ...services), contents })).toMatchObject({
    fault: { details: { image: "typo" } },
  });
  expect(tables.map((table) => [...table.values()])).toEqual(before);
});
