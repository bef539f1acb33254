import { readFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { beforeAll, expect, test, vi } from "vitest";
import type { NodeView } from "../../contract/nodes.ts";
import { mapParallel } from "../../io/parallel.ts";
import { DB, inStage, type Observation, type Stage, STAGES } from "../fixtures/oracle/case.ts";
import { DATA_CASES } from "../fixtures/oracle/data-cases.ts";
import { ALLOWED_PORT, EVERYDAY, NETWORK_CASES } from "../fixtures/oracle/network-cases.ts";
import { Project, type Side } from "../fixtures/oracle/project.ts";
import { RUN_CASES } from "../fixtures/oracle/run-cases.ts";
import { formCluster, startRegistry, writeFolder } from "../fixtures/oracle/setup.ts";
import type { Server } from "../fixtures/servers/server.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";

// Covers: docs/reference/differences compose/job/ compose/document/profiles cli/folders/

/*
 * Each file lives the same life under Docker Compose on s4, and under orch on s1 to s3. After each
 * stage, both must show a user the same, except for the differences that the manual lists. The
 * tests run in order. With ORACLE_RELEASE=COMMIT, that release takes the place of this checkout.
 */

const CASES = [...DATA_CASES, ...NETWORK_CASES, ...RUN_CASES];
/** With more projects at once, a busy machine lets lookups in the registry run out of time. */
const AT_ONCE = 10;
const SLOW = { timeout: 900_000 };
const SOON = { timeout: 120_000, interval: 2_000 };

const RELEASE = process.env["ORACLE_RELEASE"];
/** A release differs in every stage, and would use up the whole time in each. */
const SETTLED = { timeout: RELEASE === undefined ? 150_000 : 40_000, interval: 3_000 };

const lab = await testLab({ servers: 4 });
const { laptop } = lab;
const [nodes, single] = [lab.servers.slice(0, 3), lab.server(4)];
const compose: Side = { tool: "compose", servers: [single], laptop };
const orch: Side = { tool: "orch", servers: nodes, laptop };
const lives = CASES.flatMap((file) => [
  { file, project: new Project(file.name, compose, single) },
  { file, project: new Project(file.name, orch, file.isTakenOver ? lab.server(1) : laptop) },
]);
type Life = (typeof lives)[number];

function inAll<Result>(action: (life: Life) => Promise<Result> | Result): Promise<Result[]> {
  return mapParallel(lives, AT_ONCE, async (life) => action(life));
}

/** The output of the last deployments, which explains a difference. */
const outputs = new Map<string, string>();

async function deploy({ project }: Life): Promise<void> {
  const { code, stdout, stderr } = await project.up();
  const name = `${project.side.tool} ${project.name}`;
  if (code === 0) outputs.delete(name);
  else outputs.set(name, `${name}: exit ${code}\n${stdout}${stderr}`);
}

async function start(life: Life): Promise<unknown> {
  const { file, project } = life;
  if (!file.isTakenOver || project.side !== orch) return deploy(life);
  return project.sh("docker compose up --detach; orch run --take-over");
}

/** Waits until the others have given the node up, and run its tasks that may move. */
async function untilReplaced(lost: Server): Promise<void> {
  const others = nodes.filter((each) => each !== lost);
  const isDown = async () => {
    const all = await others[0]?.get<NodeView[]>("/v1/nodes").catch(() => []);
    return all?.find(({ name }) => name === lost.name)?.status === "down";
  };
  await expect.poll(isDown, SOON).toBe(true);
  const everyday = new Project(EVERYDAY.name, { ...orch, servers: others }, laptop);
  await expect.poll(() => everyday.containers("proxy"), SOON).toHaveLength(3);
}

async function untilAllReady(): Promise<void> {
  const ready = { status: "ready" };
  await expect
    .poll(() => lab.server(1).get("/v1/nodes"), SOON)
    .toMatchObject([ready, ready, ready]);
}

async function enableFirewall(server: Server): Promise<void> {
  await server.install("ufw");
  await server.sh(
    `for port in 22 7400 ${ALLOWED_PORT}; do ufw allow $port; done; ufw --force enable`,
  );
}

/** What happens to all projects in each stage. */
const ACTIONS: Record<Stage, () => Promise<unknown>> = {
  start: () => inAll(start),
  write: async () => {},
  "edit a mounted file": () => inAll(deploy),
  "change another service": async () => {
    await laptop.sh(`docker tag ${DB}:17 ${DB}:latest; docker push ${DB}:latest`);
    await inAll((life) => life.project.set("V", "2").then(() => deploy(life)));
  },
  scale: () => inAll(({ project }) => project.set("N", "0").then(() => project.scale("other", 0))),
  restart: async () => {},
  reboot: async () => {
    const rebooting = single.reboot();
    for (const node of nodes) await node.reboot().then(untilAllReady);
    await rebooting;
  },
  "lose the network": async () => {
    single.cut();
    for (const node of nodes) {
      node.cut();
      await untilReplaced(node).finally(() => node.heal());
      await untilAllReady();
    }
    single.heal();
  },
  release: () => inAll(deploy),
  "enable the firewall": () => Promise.all(lab.servers.map(enableFirewall)),
};

/** The service `other` shows that each stage has reached the project. */
const OTHER = {
  start: { other: ["1"] },
  "change another service": { other: ["2"] },
  scale: { other: [] },
};

function expected({ file, project }: Life, stage: Stage): Observation {
  const differences = project.side === orch ? (file.differences ?? []) : [];
  const tables = [OTHER, file.shows, ...differences.map(({ shows }) => shows)];
  return Object.assign({}, ...tables.map((table) => inStage(table, stage)));
}

async function observed({ file, project }: Life): Promise<Observation> {
  return { ...(await file.observe(project)), other: await project.inEach("other", "echo $V") };
}

/** Polls until the project shows what it should. Returns a line for each value that never did. */
async function surprises(life: Life, stage: Stage): Promise<readonly string[]> {
  const wanted = Object.entries(expected(life, stage));
  let lines = ["nothing was observed"];
  const isAsExpected = async () => {
    const seen = await observed(life);
    lines = wanted
      .filter(([key, value]) => !isDeepStrictEqual(seen[key], value))
      .map(
        ([key, value]) => `${key} is ${JSON.stringify(seen[key])}, not ${JSON.stringify(value)}`,
      );
    return lines.length === 0;
  };
  await vi.waitUntil(isAsExpected, SETTLED).catch(() => undefined);
  return lines.map((line) => `${life.project.side.tool} ${life.file.name}: ${line}`);
}

beforeAll(async () => {
  await startRegistry(lab);
  await formCluster(lab, nodes, RELEASE);
  await inAll(({ file, project }) => writeFolder(project, file));
}, SLOW.timeout);

test("each difference cites the manual, and is one", () => {
  const page = readFileSync(
    new URL("../../docs/reference/differences.md", import.meta.url),
    "utf8",
  );
  for (const { shows, differences = [] } of CASES) {
    for (const { cites, shows: instead } of differences) {
      expect(page).toContain(`- **${cites}.**`);
      const underOrch = STAGES.map((stage) => ({
        ...inStage(shows, stage),
        ...inStage(instead, stage),
      }));
      expect(underOrch).not.toEqual(STAGES.map((stage) => inStage(shows, stage)));
    }
  }
});

test.for(STAGES)("%s", SLOW, async (stage, { onTestFailed }) => {
  onTestFailed(() => void process.stderr.write([...outputs.values()].join("\n")));
  await inAll(({ file, project }) => file.before?.[stage]?.(project));
  await ACTIONS[stage]();
  await inAll(({ file, project }) => file.after?.[stage]?.(project));
  const lines = (await Promise.all(lives.map((life) => surprises(life, stage)))).flat();
  expect(lines).toEqual([]);
  // Only the release that converts its data may fail, because orch waits for its outcome.
  expect([...outputs.keys()].filter((name) => name !== "orch conversion")).toEqual([]);
});
