import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { keptOf } from "../../state/data/kept.ts";
import type { DataResult } from "../../state/data/records.ts";
import { CONDITION_CODES } from "../../contract/conditions.ts";
import { present } from "../../lib/assert.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isUp, type Task } from "../../state/tasks/task.ts";
import { ApiServer } from "../fixtures/api-server.ts";
import { orch } from "../fixtures/api.ts";
import { every } from "../fixtures/calendar.ts";
import { idOf, jobPut, serviceSpec } from "../fixtures/cluster.ts";
import { database, DataScene, FULL } from "../fixtures/data-scenes.ts";
import { ufw } from "../fixtures/firewall-cluster.ts";
import { tcpPort } from "../fixtures/overlay-shop.ts";
import { VOLUME } from "../fixtures/maintenance.ts";
import { NEVER, type Scene } from "../fixtures/scenes.ts";
import { canaried } from "../fixtures/canary-cluster.ts";
import { read } from "../fixtures/sources.ts";
import { composeContainer } from "../fixtures/take-over.ts";
import { withOwnData } from "../fixtures/own-data.ts";

// Causes each condition that has a remedy in a simulated cluster, and runs the command that
// `orch status` prints. The drill `ingress` does so for the remedies of the ingress.

const web = (changes: Partial<ServiceSpec> = {}) => serviceSpec("web", { replicas: 5, ...changes });
// The file names another job, so the advice must repeat --name.
const FILE = `name: production
services:
  migrate: { image: app, restart: "no", command: exit 0, environment: [V] }
  web: { image: app, depends_on: { migrate: { condition: service_completed_successfully } } }`;

function lose(scene: Scene, service: ServiceSpec, ...nodes: string[]) {
  scene.deploy(service);
  scene.kill(...nodes);
}

function endOnce(scene: Scene, command: string, changes: Partial<ServiceSpec>) {
  scene.commands.set("other", command);
  scene.deploy(web(), serviceSpec("other", { ...NEVER, ...changes }));
}

function breakUpdate(scene: Scene, changes: Partial<ServiceSpec>) {
  scene.deploy(web(changes));
  scene.deploy(web({ ...changes, command: ["exit", "1"] }));
}

/** The database is stopped, because a recovery would restart it. */
function copyWith(scene: DataScene, result: DataResult) {
  scene.write({ kind: "job-stop", job: "j", service: "db" });
  scene.reports.set("capture", { result });
  scene.write({
    kind: "data-request",
    request: { kind: "copy", volume: "j_files", slot: 1 },
    isScheduled: false,
  });
  scene.world.pass(10_000);
}

function backUpWith(scene: DataScene, result: DataResult) {
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  scene.startOnB(database()).reports.set("upload", { result });
  scene.write({
    kind: "backup-target-put",
    target: { name: "far", repository: "/far", everyMs: 1e7, keep },
  });
}

/** The promotion of a canary is meant to replace its old tasks. */
function stays({ spec }: Task): boolean {
  return spec.canary === undefined || spec.image === "v2";
}

const CAUSES: Record<
  string,
  (scene: DataScene, deploy: (V: string) => Promise<unknown>) => unknown
> = {
  "mass-failure-hold": (scene) => lose(scene, web(), "c", "d", "e"),
  "node-down": (scene) => lose(scene, web(), "b"),
  "node-closed": (scene) => {
    scene.deploy(web());
    scene.write({
      kind: "node-availability",
      node: idOf("b"),
      availability: "cordoned",
    });
  },
  "node-degraded": (scene) => {
    scene.deploy(web());
    const [segments, links] = [{ sent: 0, resent: 0 }, new Map()];
    const calm = { ownCpuMs: 0, stealPercent: 0, memoryPressurePercent: 0, isReadOnly: false };
    const sample = { ...calm, flushMs: 9_000, segments, links };
    for (let seconds = 0; seconds < 30; seconds++) {
      scene.world.machines.get(idOf("b"))?.deliver({ kind: "vitals", sample });
      scene.world.pass(1_000);
    }
  },
  "port-unfiltered": (scene) => {
    scene.deploy(web({ ports: [tcpPort(8080)] }));
    scene.finalize();
    for (const machine of scene.world.machines.values())
      machine.deliver({ kind: "new-facts", facts: { firewall: ufw() } });
  },
  "replicas-together": (scene) => {
    const set = (availability: "cordoned" | "active") => {
      for (const name of "bcde")
        scene.write({ kind: "node-availability", node: idOf(name), availability });
    };
    set("cordoned");
    scene.deploy(web({ replicas: 2 }));
    set("active");
  },
  "task-failed": (scene) => endOnce(scene, "exit 1", {}),
  "stopped-outside": (scene) => {
    const path = "/var/run/docker.sock";
    const socket = {
      kind: "bind",
      source: path,
      target: path,
      readOnly: false,
      shared: true,
    } as const;
    const constraints = [{ attribute: "node.name", operator: "==", value: "a" }] as const;
    const tool = serviceSpec("tool", { constraints, volumes: [socket] });
    scene.deploy(web({ replicas: 1, constraints }), tool);
    scene.world.pass(15_000);
    scene.a.interrupt(
      present(
        scene.tasks.find(({ service }) => service === "web"),
        "it runs",
      ).id,
    );
  },
  "data-unavailable": (scene) => {
    scene.deploy(withOwnData(web({ replicas: 2, volumes: [VOLUME] })));
    scene.kill(
      present(scene.tasks.findLast(({ node }) => node !== idOf("a"))?.node, "it runs").slice(3),
    );
  },
  "data-outdated": (scene) => {
    scene.startOnB(database(), web()).move("c");
    for (const name of "ade")
      scene.write({ kind: "node-availability", node: idOf(name), availability: "cordoned" });
    scene.lose("c");
    scene.write({ kind: "volume-forget", volume: "j_files", slot: 1 });
  },
  "data-missing": (scene) => {
    const failure = { ...FULL, details: { missingPart: "j_files.1" } };
    copyWith(scene.startOnB(database({ copies: 1 }), web()), { failure });
  },
  "data-replaced": (scene) => {
    scene.startOnB(database({ copies: 1 }), web());
    for (const inode of "12")
      copyWith(scene, { bytes: { "j_files.1": 1 }, folders: { "j_files.1": inode } });
  },
  "data-older": (scene) => scene.startOnB(database({ copies: 1 }), web()).see({ mark: 0 }),
  "data-returned": (scene) => {
    scene.startOnB(database()).lose("b");
    scene.write({ kind: "volume-forget", volume: "j_files", slot: 1 });
    scene.world.pass(5_000);
    scene.revive("b");
  },
  "writes-lost": (scene) => {
    const recover = { afterMs: 70_000, maxAgeMs: 3_600_000 };
    scene.startOnB(database({ copies: 1, recover }, { partition: "at-most-one" })).lose("b");
    scene.world.pass(70_000);
  },
  "two-writers": (scene) => {
    const mounts = [
      { kind: "named", source: "j_files", target: "/files", hasData: true, isOfImage: false },
    ] as const;
    const projects = [{ node: idOf("b"), volumes: [], containers: [composeContainer({ mounts })] }];
    scene.write({ ...jobPut("j", database()), compose: { isTakeOver: true, projects } });
    for (const isRunning of [true, false]) {
      scene.world.pass(15_000);
      const composeProjects = [{ name: "j", folder: "j", isRunning }];
      scene.machine("b").deliver({ kind: "new-facts", facts: { composeProjects } });
    }
  },
  "step-undone": (scene) => {
    const db = database({ copies: 1 });
    const dependsOn = [
      { service: "migrate", condition: "completed", isRequired: true, restarts: false },
    ] as const;
    scene
      .startOnB(db)
      .deploy(
        db,
        serviceSpec("migrate", { ...NEVER, command: ["exit", "0"] }),
        serviceSpec("web", { dependsOn }),
      );
    for (const { node, generation } of keptOf(scene.a.node.replica.state, {
      name: "j_files",
      slot: 1,
    })) {
      const request = {
        kind: "recover",
        volume: "j_files",
        slot: 1,
        node,
        generation,
        despiteOwner: true,
      } as const;
      scene.write({ kind: "data-request", request, isScheduled: false });
    }
    scene.world.pass(10_000);
  },
  "copy-late": (scene) => {
    scene.reports.set("capture", { result: { failure: FULL } });
    scene.startOnB(database({ copies: 1 }));
  },
  "backup-late": (scene) => {
    const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
    scene.startOnB(database()).reports.set("upload", { result: { failure: FULL } });
    scene.write({
      kind: "backup-target-put",
      target: { name: "far", repository: "/far", everyMs: 1e7, keep },
    });
  },
  "backup-damaged": (scene) => {
    backUpWith(scene, { failure: { ...FULL, details: { damage: "A pack is missing" } } });
    // The test clears the reports when the cause is over, and the next check then passes.
    const result = { findings: { isLocal: false, isSound: true } } as const;
    scene.reports.clear = () => void scene.reports.set("upload", { result });
  },
  "backup-foreign": (scene) => backUpWith(scene, { findings: { isLocal: false, rounds: ["x"] } }),
  "service-ended": (scene) => endOnce(scene, "exit 0", {}),
  "step-failed": async (scene, deploy) => {
    await deploy("1");
    scene.commands.set("migrate", "exit 1");
    await deploy("2");
  },
  "run-failed": (scene) => {
    endOnce(scene, "exit 1", { type: "batch", schedule: every(1e6), command: ["exit", "0"] });
    scene.write({ kind: "job-trigger", job: "j", service: "other" });
  },
  "canary-undecided": (scene) => {
    const report = { index: Infinity, proxies: [], routes: [] };
    scene.manager.deliver({ kind: "ingress-surveyed", report });
    for (const image of ["v1", "v2"]) {
      scene.write(jobPut("j", canaried(image)));
      scene.world.pass(image === "v1" ? 5_000 : 60_000);
    }
  },
  "update-paused": (scene) => breakUpdate(scene, { update: { failureAction: "pause" } }),
  "update-rolled-back": (scene) => breakUpdate(scene, {}),
};

/** These remedies are meant to move one task. Its successor must run. */
const MOVES_A_TASK = new Set(["node-degraded", "replicas-together"]);

test("the manual has every code, and each of its remedies has a test", () => {
  const manual = read("docs/reference/conditions.md");
  expect(CONDITION_CODES.filter((code) => !manual.includes(`\`${code}\``))).toEqual([]);
  expect(manual.match(/(?<=^\| `)[a-z-]+(?=`.*\| `orch [^|]*\|$)/gm)).toEqual(Object.keys(CAUSES));
});

test.each(Object.entries(CAUSES))(
  "the remedy of %s ends it, and harms no task",
  async (code, cause) => {
    // Only an upgrade or a take-over keeps a port open.
    const scene = new DataScene("bcde", false, code === "port-unfiltered" ? 4 : undefined);
    const server = await ApiServer.of(scene.world, scene.a);
    const ticks = setInterval(() => server.pass(100), 50);
    onTestFinished(() => {
      clearInterval(ticks);
      return server.stop();
    });
    const COMPOSE_FILE = join(server.folder, "compose.yaml");
    writeFileSync(COMPOSE_FILE, FILE);
    const host = ["--host", `unix://${server.folder}/orch.sock`];
    await cause(scene, (V) => orch([...host, "run", "--name", "j"], { COMPOSE_FILE, V }));
    server.pass(15_000);
    scene.commands.clear();
    scene.reports.clear();
    const codes = () => scene.conditions().map((each): string => each.code);
    expect(codes()).toContain(code);
    const { remedy, severity } = present(scene.conditions()[codes().indexOf(code)], "it is there");
    const healthy = () =>
      scene.tasks
        .filter(isUp)
        .filter(stays)
        .map(({ id, attempts }) => `${id} ${attempts}`);
    const before = healthy();
    expect(before).not.toEqual([]);

    const status = await orch([...host, "status"], {});
    expect(status.code).toBe(severity === "info" ? 0 : 1);
    const [printed = ""] = status.stdout.split(`  ${remedy?.purpose}: orch `)[1]?.split("\n") ?? [];
    const yes = ["prune", "recover"].includes(remedy?.arguments[1] ?? "") ? ["--yes"] : [];
    const done = await orch([...printed.split(" "), ...yes], { COMPOSE_FILE, V: "2" });
    expect({ printed, ...done }).toEqual({ printed, ...done, code: 0 });
    server.pass(15_000);
    expect(codes()).not.toContain(code);
    expect(before.filter((task) => !healthy().includes(task))).toHaveLength(
      MOVES_A_TASK.has(code) ? 1 : 0,
    );
    expect(healthy().length).toBeGreaterThanOrEqual(before.length);
  },
);
