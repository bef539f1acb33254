import { expect, test } from "vitest";
import { listOperations } from "../../node/core/views/data/operations.ts";
import { idOf, serviceSpec } from "../../test/fixtures/cluster.ts";
import { DataCluster, MOUNT, named } from "../../test/fixtures/data-cluster.ts";
import type { ServiceSpec } from "../spec.ts";

const MEDIA = { volume: "j:/srv/media", slot: 1 };
const COPIES = { protection: [{ target: "/m", copies: 1 }] };

function user(name: string, source: string, more: Partial<ServiceSpec> = {}): ServiceSpec {
  const mount = { kind: "bind", source, target: "/m", ...MOUNT, readOnly: name === "web" } as const;
  return serviceSpec(name, { ...more, volumes: [mount, ...(more.volumes ?? [])] });
}

/** Both jobs begin on the node `a`. A service named `web` only reads. */
function begin(own: Partial<ServiceSpec>, ...others: readonly ServiceSpec[]): DataCluster {
  const cluster = new DataCluster(user("app", "/srv/media", own));
  const set = (availability: "cordoned" | "active"): void => {
    for (const name of "bc")
      cluster.apply({ kind: "node-availability", node: idOf(name), availability });
  };
  set("cordoned");
  cluster.put("k", ...others);
  cluster.settle();
  set("active");
  return cluster;
}

function move(cluster: DataCluster, volume = MEDIA.volume, to = "b"): unknown {
  const outcome = cluster.ask({ kind: "move", volume, slot: 1, node: idOf(to), paths: [] });
  cluster.run();
  return outcome;
}

function nodes(cluster: DataCluster): string {
  return [...cluster.live("j"), ...cluster.live("k")].map(({ node }) => node?.slice(3)).join("");
}

function lastView({ state, now }: DataCluster): ReturnType<typeof listOperations>[0] | undefined {
  return listOperations(state, null, { manager: null, timeMs: now }).at(-1);
}

function staying(cluster: DataCluster): readonly string[] {
  return lastView(cluster)?.leftBehind?.map(({ service }) => service) ?? [];
}

test.each(["/srv/media", "/srv/media/in"])("a job that writes %s moves too, and back", (path) => {
  const cluster = begin(
    COPIES,
    user("import", path, { volumes: [named("own")] }),
    user("web", path),
  );
  move(cluster);
  expect([nodes(cluster), staying(cluster)]).toEqual(["bbb", []]);
  expect(lastView(cluster)?.services).toEqual(["j.app", "k.import", "k.web"]);
  expect(cluster.last.volumes.flatMap(({ parts }) => parts.map(({ kind }) => kind))).toEqual([
    "path",
    "volume",
  ]);
  move(cluster, "k_own", "a");
  expect(nodes(cluster)).toBe("aaa");
});

test("a drain moves both jobs in one operation", () => {
  const cluster = begin(COPIES, user("import", "/srv/media"));
  cluster.apply({
    kind: "node-availability",
    node: idOf("a"),
    availability: "draining",
    withData: true,
  });
  cluster.run();
  expect(nodes(cluster)).toMatch(/^(?:bb|cc)$/);
  expect([...cluster.state.dataOperations.values()].map(({ phase }) => phase)).toEqual(["done"]);
});

test("nothing moves if the other job cannot run on the node", () => {
  const constraints = [{ attribute: "node.name", operator: "!=", value: "b" }] as const;
  const cluster = begin(COPIES, user("import", "/srv/media", { constraints }));
  move(cluster);
  expect(nodes(cluster)).toBe("aa");
  expect(cluster.last.failure?.message).toContain("k.import");
});

const NO_DATA = { protection: [{ target: "/m", copies: 0, backup: false }] };

test.each<[string, Partial<ServiceSpec>, ServiceSpec, readonly string[]]>([
  ["a monitor further up", COPIES, user("monitor", "/srv"), []],
  ["a neighbouring path", COPIES, user("import", "/srv/media2"), []],
  ["a job that only reads", COPIES, user("web", "/srv/media/in"), ["k.web"]],
  ["a path that nobody calls data", {}, user("import", "/srv/media"), ["k.import"]],
  ["a path that is said to be no data", NO_DATA, user("import", "/srv/media"), ["k.import"]],
])("%s does not hold up a move", (_, own, other, names) => {
  const cluster = begin(own, other);
  move(cluster);
  expect([nodes(cluster), staying(cluster)]).toEqual(["ba", names]);
});

test("a scheduled service that has never run is named with its job's reader", () => {
  const schedule = {
    cron: "*/9999999 * * * * *",
    timeZone: "UTC",
    overlap: "skip",
    missed: "skip",
    history: 3,
  } as const;
  const nightly = user("import", "/srv/media", { type: "batch", schedule });
  const cluster = begin(COPIES, user("web", "/srv/media"), nightly);
  move(cluster);
  expect(staying(cluster)).toEqual(["k.web", "k.import"]);
});

test("copies and a recovery concern one job, and the advice lets the other follow", () => {
  const cluster = begin(COPIES, user("import", "/srv/media"));
  cluster.wait(900_000);
  const { volumes, targets, generation } = cluster.last;
  const [node = idOf("")] = targets;
  expect(volumes.map(({ name }) => name)).toEqual([MEDIA.volume]);
  cluster.liveness("a", "down");
  cluster.ask({ kind: "recover", ...MEDIA, node, generation, despiteOwner: false });
  cluster.run();
  expect(lastView(cluster)?.leftBehind?.[0]?.hint).toContain("orch volume forget k:/srv/media");
  cluster.apply({ kind: "job-stop", job: "k", service: null });
  cluster.apply({ kind: "volume-forget", volume: "k:/srv/media", slot: null });
  const name = node.slice(3);
  const constraints = [{ attribute: "node.name", operator: "==", value: name }] as const;
  cluster.put("k", user("import", "/srv/media", { constraints }));
  cluster.wait(60_000);
  expect(nodes(cluster)).toBe(name + name);
});
