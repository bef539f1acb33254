import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { Prng } from "../../lib/prng.ts";
import { cloneView } from "../../node/core/views/data/clones.ts";
import { cloneCreate } from "../../test/fixtures/clone-scenes.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { db, MOUNT } from "../../test/fixtures/data-cluster.ts";
import { DiskCluster } from "../../test/fixtures/disk-cluster.ts";
import type { Command } from "../command.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import { isLive } from "../tasks/task.ts";

const NAMED = {
  kind: "named",
  name: "db",
  engineName: "live",
  target: "/db",
  driver: null,
  ...MOUNT,
} as const;
const PATH = { kind: "bind", source: "/srv/live", target: "/db", ...MOUNT } as const;
const HOURS = 7_200_000;
const REFUSED = { fault: { message: expect.stringContaining("cannot run beside") } };

const on = (mount: VolumeSpec): ServiceSpec => db({ volumes: [mount] });
const start = (job: string, service: string | null = null): Command => ({
  kind: "job-start",
  job,
  service,
});
const stop = (job: string): Command => ({ kind: "job-stop", job, service: null });
const remove = (job: string): Command => ({ kind: "job-remove", job, force: true });
const servicePut = (job: string, service: ServiceSpec): Command => ({
  kind: "service-put",
  job,
  service,
  ifIndex: 0,
});

function perform(cluster: DiskCluster, ...commands: readonly Command[]): DiskCluster {
  for (const command of commands) {
    expect(cluster.apply(command)).toMatchObject({ kind: "done" });
    cluster.run();
  }
  return cluster;
}

function rename(cluster: DiskCluster, of = "j", name = "k"): DiskCluster {
  perform(cluster.endDeployment(of), cloneCreate(cluster.state, { of, name, purpose: "rename" }));
  expect(cluster.state.clones.get(name)?.phase).toBe("done");
  return cluster;
}

function restoreOf({ state }: DiskCluster, job: string): Extract<Command, { kind: "job-restore" }> {
  const { spec } = present(state.jobs.get(job), "the job exists");
  return { kind: "job-restore", spec, stopped: [], version: 1, origin: null };
}

test.each([
  ["live", NAMED],
  ["/srv/live", PATH],
])("no command starts one name of a job beside the other on %s", (name, mount) => {
  const cluster = rename(new DiskCluster(on(mount)));
  const record = present(cluster.state.clones.get("k"), "it was renamed");
  expect(cloneView(cluster.state, record).common).toEqual([name]);
  for (const [job, holder] of [
    ["j", "k"],
    ["k", "j"],
    ["j", "k"],
  ] as const) {
    const added = servicePut(job, serviceSpec("more", { volumes: [mount] }));
    for (const command of [start(job), start(job, "db"), restoreOf(cluster, job), added])
      expect(cluster.apply(command)).toMatchObject({
        fault: { details: { holder, data: [name] } },
      });
    expect(cluster.apply(jobPut(job, on(mount))).kind).toBe("refused");
    perform(cluster, stop(holder), start(job)).skip(HOURS);
  }
  expect(cluster.apply(jobPut("j", on(mount))).kind).toBe("done");
});

test("a version with other data runs beside the successor, but cannot go back", () => {
  const cluster = rename(new DiskCluster(on(PATH)));
  perform(cluster, stop("k"), start("j"), jobPut("j", on({ ...PATH, source: "/srv/other" })));
  perform(cluster, start("k"));
  const back = { kind: "job-rollback", job: "j", to: 1, ifVersion: null } as const;
  expect(cluster.apply(back)).toMatchObject(REFUSED);
  for (const source of ["/srv", "/srv/live/inner"])
    expect(cluster.apply(jobPut("j", on({ ...PATH, source })))).toMatchObject(REFUSED);
});

test("the old name waits until the successor's database has been told to stop", () => {
  const dependsOn = [
    { service: "db", condition: "started", isRequired: true, restarts: false },
  ] as const;
  const cluster = rename(new DiskCluster(on(NAMED), serviceSpec("web", { dependsOn })));
  cluster.apply(stop("k"));
  expect(cluster.apply(start("j"))).toMatchObject(REFUSED);
  perform(cluster.run(), start("j"));
});

test("the rule outlasts further renames and removals, until all the jobs are gone", () => {
  const cluster = rename(rename(new DiskCluster(on(PATH))), "k", "l");
  perform(cluster, remove("k"), remove("j")).skip(HOURS);
  expect(cluster.apply(jobPut("j", on(PATH)))).toMatchObject(REFUSED);
  expect(perform(cluster, remove("l")).skip(HOURS).state.clones.size).toBe(0);
});

test("a restored cluster knows the rename", () => {
  const [saved, cluster] = [rename(new DiskCluster(on(PATH))), new DiskCluster(serviceSpec("web"))];
  perform(cluster, remove("j"), { ...restoreOf(saved, "j"), stopped: ["db"], otherName: "k" });
  perform(cluster, { ...restoreOf(saved, "k"), otherName: "j" }).skip(HOURS);
  expect(cluster.apply(start("j"))).toMatchObject(REFUSED);
});

test.each([{ shared: true }, { replicas: "share" }, { readOnly: true }] as const)(
  "both names may use a mount with %j",
  (keys) => {
    const cluster = perform(rename(new DiskCluster(on({ ...PATH, ...keys }))), start("j"));
    expect([cluster.live("j").length, cluster.live("k").length]).toEqual([1, 1]);
  },
);

test("a one-off command of the old name runs beside the successor", () => {
  const wish = {
    entrypoint: null,
    command: null,
    environment: {},
    workingDir: null,
    user: null,
    hasTerminal: false,
  };
  const command = { kind: "one-off-create", name: "once", job: "j", service: "db", wish } as const;
  expect(rename(new DiskCluster(on(NAMED))).apply(command).kind).toBe("done");
});

test.each([1, 2, 3, 4, 5])("random commands never give the data two writers (seed %i)", (seed) => {
  const [prng, cluster] = [new Prng(seed), rename(new DiskCluster(on(PATH)))];
  const seen = new Set<string>();
  for (let round = 0; round < 150; round++) {
    const job = prng.below(2) === 0 ? "j" : "k";
    const source = prng.below(2) === 0 ? PATH.source : `/srv/${job}`;
    const image = ["v1", "v2", "bad"][prng.below(3)] ?? "";
    const commands: readonly Command[] = [
      start(job),
      stop(job),
      jobPut(job, { ...on({ ...PATH, source }), image }),
      { kind: "job-rollback", job, to: null, ifVersion: null },
      { kind: "job-restart", job, service: null, ifVersion: null },
      { kind: "job-scale", job, replicas: { db: prng.below(2) }, ifVersion: null },
    ];
    cluster.apply(present(commands[prng.below(commands.length)], "it is in the list"));
    cluster.run(prng.below(8));
    const writers = [...cluster.state.tasks.values()].filter(
      (task) =>
        isLive(task) && task.spec.volumes.some((it) => "source" in it && it.source === PATH.source),
    );
    seen.add([...new Set(writers.map((task) => task.job))].join(" and "));
  }
  expect([...seen].toSorted()).toEqual(["", "j", "k"]);
});

test("the old name of a job with a route is told of its rename", () => {
  const routes = [{ domain: "a.test", path: "/", port: 80 }];
  const cluster = rename(new DiskCluster(db({ routes })));
  expect(cluster.apply(start("j"))).toMatchObject({ fault: { details: { renamedTo: "k" } } });
});
