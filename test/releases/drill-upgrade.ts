import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import type { ClusterView } from "../../contract/cluster.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import type { Machine } from "../fixtures/machine.ts";
import { IMAGE, server } from "../fixtures/machine-image.ts";
import { Machines } from "../fixtures/machines.ts";
import { installedRelease } from "../fixtures/releases.ts";
import { Traffic } from "../fixtures/traffic.ts";
import { plantedBuild } from "./planted-build.ts";
import { releaseOf } from "./recorded.ts";

/* Upgrades three machines of a release one by one, while they serve requests and writes. */

const STEP_MS = 300_000;
const PACE = { everyMs: 50, timeoutMs: 5_000 };
const WRITE_PAUSE_MS = 150;
const NO_TASKS = { services: { idle: server(null, { deploy: { replicas: 0 } }) } };
const WITH_MOTTO = { services: { web: server(null, { "x-orch": { motto: "new" } }) } };

/** A server whose page is the output of a script. */
function serving(script: string, keys: object): object {
  const page = `#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\n${script}`;
  const start = 'echo "$$PAGE" >/www/cgi-bin/index.cgi; exec httpd -f -p 80 -h /www';
  return server(null, { command: ["sh", "-c", start], environment: { PAGE: page }, ...keys });
}

const SHOP = {
  services: {
    web: serving("cat /run/secrets/password", {
      ports: ["8080:80"],
      secrets: ["password"],
      deploy: { replicas: 3 },
    }),
    db: serving("echo row >>/data/rows && echo stored", {
      ports: ["8081:80"],
      volumes: ["data:/data"],
    }),
    tick: {
      image: IMAGE,
      pull_policy: "never",
      command: "true",
      "x-orch": { schedule: "*/10 * * * * *" },
    },
  },
  volumes: { data: {} },
  secrets: { password: { external: true } },
};

/** Submits jobs through the nodes in turn. None may fail, and none is repeated. */
class Writes {
  readonly confirmed: string[] = [];
  readonly failed: unknown[] = [];
  #through: readonly Machine[];
  #write: Promise<unknown> = Promise.resolve();
  readonly #done: Promise<void>;

  constructor(through: readonly Machine[]) {
    this.#through = through;
    this.#done = this.#run();
  }

  async #run(): Promise<void> {
    for (let count = 0; this.#through.length > 0; count++) {
      const machine = present(this.#through[count % this.#through.length], "it has a turn");
      this.#write = machine.put(`w${count}`, NO_TASKS).then(
        () => this.confirmed.push(`w${count}`),
        (error: unknown) => this.failed.push(error),
      );
      await this.#write;
      await delay(WRITE_PAUSE_MS);
    }
  }

  /** Resolves when no write goes through another machine. Without machines, the writes end. */
  async aim(through: readonly Machine[]): Promise<void> {
    this.#through = through;
    await (through.length > 0 ? this.#write : this.#done);
  }
}

/** The new version is this build with planted additions, which only its level keeps back. */
export function describeUpgrade(release: string): void {
  describe(`from ${release} to a planted build`, () => {
    upgradeTests(release);
  });
}

function upgradeTests(release: string): void {
  const { level } = releaseOf(release);
  let machines: Machines;
  let [released, newer] = ["", ""];
  let traffic: readonly [web: Traffic, db: Traffic, inside: Traffic];
  let writes: Writes;
  let containers: readonly string[];

  /** Each container of `web` and `db`, with the process that it runs. */
  async function running(): Promise<readonly string[]> {
    const all = [
      ...(await machines.containers("shop.web", 3)),
      await machines.container("shop.db"),
    ];
    return all.map(({ machine, id, pid }) => `${machine.name} ${id} ${pid}`);
  }

  async function manager(): Promise<Machine> {
    const nodes = await machines.at(1).get<NodeView[]>("/v1/nodes");
    return machines.at(Number(nodes.find((node) => node.manager)?.name.slice(1)));
  }

  async function install(
    machine: Machine,
    launcher: string,
    signal: "TERM" | "USR2" = "TERM",
  ): Promise<void> {
    await writes.aim(machines.all.filter((other) => other !== machine));
    await machine.end("node", signal);
    await machine.startNode("start", launcher);
    await expect
      .poll(() => machine.get<ClusterView>("/v1/cluster"))
      .toMatchObject({ nodesReady: 3 });
    await writes.aim(machines.all);
    expect(await running()).toEqual(containers);
    await traffic[0].next(20);
  }

  /** Uses the planted field and the planted command, and returns what the user sees. */
  async function usePlanted(machine: Machine): Promise<readonly string[]> {
    const cheer =
      "curl -s -X POST --unix-socket $ORCH_DATA_DIR/orch.sock http://node/v1/cluster/cheer";
    const run = await machine.attempt(`${newer} run --name new - 2>&1`, JSON.stringify(WITH_MOTTO));
    return [run.stdout, await machine.sh(cheer)];
  }

  async function expectTooEarly(machine: Machine, hint: string): Promise<void> {
    expect(await machine.sh(`${newer} cluster status`)).toContain(hint);
    const [field, command] = await usePlanted(machine);
    expect(field).toContain(`spec.services[0].motto needs feature level ${FEATURE_LEVEL}`);
    for (const refusal of [field, command]) expect(refusal).toContain(hint);
  }

  async function countStates(): Promise<number> {
    const views = await Promise.all(machines.all.map((each) => each.get<LocalView>("/debug/raft")));
    return new Set(views.map(({ stateHash }) => stateHash)).size;
  }

  beforeAll(async () => {
    machines = new Machines(3);
    released = join(await installedRelease(release), "bin/orch");
    newer = plantedBuild(join(machines.client.folder, "planted"));
    await machines.start();
    await machines.form(3, released);
    await machines.at(1).sh(`${released} secret set password -`, "sesame");
    await machines.at(1).sh(`${released} run --name shop -`, JSON.stringify(SHOP));
    containers = await running();
    const [web] = await machines.containers("shop.web", 3);
    const inside = present(web, "there is one");
    const ports = (port: number): string[] =>
      machines.all.map(({ host }) => `http://${host}:${port}/`);
    traffic = [
      new Traffic(machines.client, { ...PACE, targets: ports(8080) }),
      new Traffic(machines.client, { ...PACE, everyMs: 100, targets: ports(8081) }),
      new Traffic(inside, {
        ...PACE,
        targets: [
          `dns://${await inside.nameServer()}/db`,
          `dns://${await inside.nameServer()}/web`,
        ],
      }),
    ];
    writes = new Writes(machines.all);
  }, STEP_MS);

  beforeEach(({ onTestFailed }) => onTestFailed(() => void process.stderr.write(machines.logs())));

  afterAll(async () => {
    await writes?.aim([]);
    await machines?.stop();
  });

  test(
    "under an old manager, new features and finalize name the nodes to upgrade",
    async () => {
      await machines.at(1).sh(`${released} cluster transfer m3`);
      await install(machines.at(1), newer);
      const hint = "Upgrade orch on m2 and m3. Then run `orch cluster finalize`.";
      await expectTooEarly(machines.at(1), hint);
      for (const machine of machines.all.slice(0, 2))
        expect(await machine.attempt(`${newer} cluster finalize`)).toMatchObject({
          code: 1,
          stderr: expect.stringContaining(hint),
        });
      await expect.poll(countStates).toBe(1);
    },
    STEP_MS,
  );

  test(
    "a new manager and old nodes have the same state",
    async () => {
      await machines.at(1).sh(`${released} cluster transfer m1`);
      await install(machines.at(2), newer);
      await expectTooEarly(machines.at(2), "Upgrade orch on m3. Then run");
      await expect.poll(countStates).toBe(1);
    },
    STEP_MS,
  );

  test(
    "the level stays when all nodes are upgraded, so the manager can go back and forward",
    async () => {
      await install(machines.at(3), newer);
      await expectTooEarly(machines.at(3), "Run `orch cluster finalize`.");
      const back = await manager();
      const { log } = await back.get<LocalView>("/debug/raft");
      expect(log.snapshotIndex > 0, "it has written a snapshot").toBe(true);
      await install(back, released);
      await back.sh(`${released} cluster transfer ${back.name}`);
      await traffic[0].next(40);
      expect(await back.get("/v1/cluster")).toMatchObject({ log: { featureLevel: level } });
      await expect.poll(countStates).toBe(1);
      await install(back, newer);
    },
    STEP_MS,
  );

  test(
    "finalize turns the new features on, and a restart then starts no replacement",
    async () => {
      // The database's port is answered by two nodes that do not have its task.
      expect(await machines.at(2).attempt(`${newer} cluster finalize`)).toMatchObject({
        code: 64,
        stderr: expect.stringMatching(/shop\.db: its port 8081\/tcp closes on [^]*Add --yes/),
      });
      const finalize = `${newer} cluster finalize --yes --quiet`;
      expect(await machines.at(2).sh(finalize)).toBe(`${FEATURE_LEVEL}`);
      expect(await machines.at(2).sh(`${newer} cluster status`)).not.toContain("finalize");
      const accepted = ["Job new runs", '"changed":true'].map((text) =>
        expect.stringContaining(text),
      );
      expect(await usePlanted(machines.at(2))).toEqual(accepted);
      const tasks = (): Promise<TaskView[]> =>
        machines.at(1).get("/v1/tasks?job=shop&service=web&all=true");
      const before = (await tasks()).map(({ id }) => id);
      await install(await manager(), newer, "USR2");
      expect((await tasks()).filter(({ id }) => !before.includes(id))).toEqual([]);
      await expect.poll(countStates).toBe(1);
    },
    STEP_MS,
  );

  test(
    "no request failed, no task restarted, no write was lost, and the schedule went on",
    async () => {
      await writes.aim([]);
      const failures = await Promise.all(traffic.map((each) => each.stop()));
      const [web, db, inside] = traffic.map(({ samples }) => samples.length);
      process.stdout.write(
        `From ${release} to a planted build: ${web} requests, ${db} writes to the volume, ${inside} lookups and ${writes.confirmed.length} writes to the cluster; ${failures.flat().length + writes.failed.length} failed\n`,
      );
      expect([...failures.flat(), ...writes.failed]).toEqual([]);
      expect(new Set(traffic[0].samples.map(({ text }) => text))).toEqual(new Set(["sesame"]));
      expect(await running()).toEqual(containers);
      expect(await (await machines.container("shop.db")).sh("wc -l </data/rows")).toBe(String(db));
      const jobs = await machines.at(3).get<JobView[]>("/v1/jobs");
      expect(jobs.map(({ name }) => name)).toEqual(expect.arrayContaining(writes.confirmed));
      const lastRun = async (): Promise<number> => {
        const { services } = await machines.at(3).get<JobView>("/v1/jobs/shop");
        const runs = services.flatMap(({ schedule }) => schedule?.runs ?? []);
        return runs.find(({ state }) => state === "complete")?.number ?? 0;
      };
      await expect.poll(lastRun).toBeGreaterThan(await lastRun());
    },
    STEP_MS,
  );

  test(
    "the release refuses to start after finalize, and harms nothing",
    async () => {
      const machine = machines.at(3);
      await machine.sh(`${newer} node stop --for-restart`);
      expect(machine.log("node")).toMatch(/Stopping: SIGUSR2\n(.*keep.*\n)?$/);
      const { code, stdout, stderr } = await machine.attempt(`${released} node start`, "", 60);
      expect(code).not.toBe(0);
      expect(stdout + stderr).toMatch(/feature level \d|newer orch/);
      await machine.startNode("start", newer);
      expect(await running()).toEqual(containers);
    },
    STEP_MS,
  );
}
