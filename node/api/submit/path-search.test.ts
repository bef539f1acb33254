import { expect, test } from "vitest";
import type { ServiceSpec } from "../../../state/spec.ts";
import {
  idOf,
  jobPut,
  MASS_FAILURE_PERCENT,
  type TestCluster,
} from "../../../test/fixtures/cluster.ts";
import { threeNodes, mounting, onNode } from "../../../test/fixtures/host-paths.ts";
import { pathSearch } from "../../core/views/data/host-paths.ts";
import { answerPlan } from "../../core/views/jobs/plan.ts";
import type { PathLook } from "../../features/volumes/path-looks.ts";
import { searchPaths } from "./path-search.ts";

const LOOKS: Readonly<Record<string, Omit<PathLook, "identity">>> = {
  F: { kind: "content", isOnNetwork: false },
  N: { kind: "content", isOnNetwork: true },
  e: { kind: "empty", isOnNetwork: false },
  "-": { kind: "missing", isOnNetwork: false },
};

function unused(): never {
  throw new Error("A search does not need this");
}

/**
 * Searches and submits. `disks` has a letter for each of the nodes a, b and c: `F` for files, `N`
 * for files on the network, `e` for an empty folder, `-` for nothing, and `?` for no answer.
 */
async function submit(
  cluster: TestCluster,
  disks: string,
  ...services: readonly ServiceSpec[]
): Promise<{ readonly found: readonly string[]; readonly warnings: readonly string[] }> {
  const { state } = cluster;
  const command = jobPut("shop", ...services);
  const context = {
    timeMs: cluster.now,
    massFailurePercent: MASS_FAILURE_PERCENT,
    usage: () => null,
  };
  const { found, warnings } = await searchPaths(command, {
    left: () => 1_000,
    read: async (query) => {
      if (query.kind === "path-search") return { body: pathSearch(state, query.spec), headers: {} };
      const plan = query.kind === "job-plan" ? answerPlan(state, query.command, context) : unused();
      return { body: plan.kind === "ok" ? plan.body : null, headers: {} };
    },
    inspector: {
      lookAtPaths: async (nodes, paths) =>
        new Map(
          nodes.flatMap(({ id, name }) => {
            const look = LOOKS[disks["abc".indexOf(name)] ?? ""];
            if (look === undefined) return [];
            const identity = look.isOnNetwork ? "network" : name;
            return [[id, paths.map(() => ({ ...look, identity }))] as const];
          }),
        ),
    },
  });
  cluster.apply({ ...command, ...found });
  cluster.settle();
  const paths = state.jobs.get("shop")?.foundPaths ?? [];
  return {
    found: paths.map(({ kind, nodes }) => [kind, ...nodes.map((id) => id.slice(3))].join(" ")),
    warnings: warnings.map(({ message }) => message),
  };
}

const SEVERAL = expect.stringMatching(/^\/srv\/db has files on (a, )?b and c/);
const SILENT = expect.stringContaining("a could not be asked for /srv/db");
const db = mounting("db", "/srv/db");

test.each([
  ["/srv/db", "--F", ["content c"], []],
  ["/srv/db", "eeF", ["content c"], []],
  ["/srv/db", "-e-", ["empty b"], []],
  ["/srv/db", "---", [], []],
  ["/srv/db", "-FF", ["content b c"], [SEVERAL]],
  ["/srv/db", "FFF", [], [SEVERAL]],
  ["/srv/db:ro", "FFF", [], []],
  ["/srv/db:ro", "-FF", ["content b c"], [SEVERAL]],
  ["/srv/db", "NNN", ["shared"], []],
  ["/srv/db", "-NN", ["content b c"], []],
  ["/srv/db", "?-F", ["content c"], [SILENT]],
  ...[
    "/etc/localtime",
    "/var/run/docker.sock",
    "/proc",
    "/",
    "/tmp",
    "/var/log",
    "/var/lib/docker",
  ].map((path): [string, string, string[], string[]] => [path, "?FF", [], []]),
])("%s on the disks %s", async (mount, disks, found, warnings) => {
  expect(await submit(threeNodes(), disks, mounting("db", mount))).toEqual({
    found,
    warnings,
  });
});

const IGNORED = expect.stringMatching(/^\/srv\/db has files on c, but/);

test.each([
  ["--F", [], [IGNORED]],
  ["--e", [], []],
  ["-eF", ["empty b"], [IGNORED]],
  ["-FF", ["content b"], []],
  ["FF-", ["content a b"], []],
  ["FFF", [], []],
  ["NNN", ["shared"], []],
])("the worker c attracts no task with the disks %s", async (disks, found, warnings) => {
  const cluster = threeNodes();
  cluster.demote("c");
  const viewer = { ...mounting("viewer", "/srv/db:ro"), replicas: 2 };
  const result = await submit(cluster, disks, viewer);
  const aboutWorkers = result.warnings.filter((text) => text.includes("worker"));
  expect([result.found, aboutWorkers]).toEqual([found, warnings]);
});

test("a demoted node keeps what was found on it", async () => {
  const cluster = threeNodes();
  const viewer = mounting("viewer", "/srv/db:ro");
  await submit(cluster, "--F", viewer);
  cluster.demote("c");
  expect(await submit(cluster, "--F", viewer)).toEqual({ found: ["content c"], warnings: [] });
});

test("a node that is down counts as silent", async () => {
  const cluster = threeNodes();
  cluster.liveness("a", "down");
  expect((await submit(cluster, "F--", db)).warnings).toEqual([SILENT]);
});

test("nothing is said once a constraint or the first task has chosen the node", async () => {
  expect((await submit(threeNodes(), "?FF", { ...db, ...onNode("b") })).warnings).toEqual([]);
  for (const service of [db, mounting("db", "/srv/db:ro")]) {
    const cluster = threeNodes();
    await submit(cluster, "-FF", service);
    expect((await submit(cluster, "?FF", { ...service, command: ["new"] })).warnings).toEqual([]);
  }
});

test("a silent node keeps what was found on it", async () => {
  const cluster = threeNodes();
  const viewer = mounting("viewer", "/srv/db:ro");
  await submit(cluster, "--F", viewer);
  expect((await submit(cluster, "e-?", viewer)).found).toEqual(["content c"]);
});

test("a task that cannot go to its files gets a warning", async () => {
  const cluster = threeNodes();
  cluster.apply({ kind: "node-availability", node: idOf("c"), availability: "draining" });
  const warnings = ["the files in /srv/db are on c, but a task starts without them on a"];
  expect((await submit(cluster, "--F", db)).warnings).toEqual(warnings);
  const apart = { ...db, replicas: 2, maxPerNode: 1 };
  expect((await submit(threeNodes(), "--F", apart)).warnings).toEqual(warnings);
  expect((await submit(threeNodes(), "--F", { ...db, replicas: 2 })).warnings).toEqual([]);
});

test("a reader that cannot be with all its writers gets a warning", async () => {
  const one = { ...mounting("one", "/srv/shop/one"), ...onNode("b") };
  const two = { ...mounting("two", "/srv/shop/two"), ...onNode("c") };
  const copier = mounting("copier", "/srv/shop:ro");
  expect((await submit(threeNodes(), "---", one, copier)).warnings).toEqual([]);
  expect((await submit(threeNodes(), "---", one, two, copier)).warnings).toEqual([
    "on c, it does not see what one writes to /srv/shop/one on b",
  ]);
});
