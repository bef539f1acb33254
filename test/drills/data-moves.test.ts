import { expect, test } from "vitest";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { VolumeDataView } from "../../contract/data/volume-data.ts";
import { present } from "../../lib/assert.ts";
import { rounds, say, SLOW, SOON } from "../fixtures/databases/drill.ts";
import { installGates } from "../fixtures/databases/gates.ts";
import { HeldMove, type MovePhase, type Roles } from "../fixtures/databases/held-move.ts";
import { LEDGER, Ledger } from "../fixtures/databases/ledger.ts";
import { inPostgres } from "../fixtures/databases/postgres.ts";
import { ask, containerOf, detailsOf, ownerOf } from "../fixtures/databases/volumes.ts";
import type { Server } from "../fixtures/servers/server.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: cli/commands/volumes/ cli/kept-data cli/volume-data cli/wait/moves cli/wait/operations
// Covers: cli/wait/services-back conditions/data node/core/manager/data
// Covers: node/api/routes/data/volume
// Covers: node/core/views/data/ node/features/volumes/ node/features/volumes/transfer/
// Covers: runtime/data/ runtime/data/capture/ scheduler/data/ state/apply/data/ state/data/
// Covers: state/schemas/data/ conditions/services-back node/core/views/jobs/services-back

/*
 * A busy Postgres moves, and each move meets a fault. DATA_MOVES=20 takes the first twenty faults,
 * and 30 takes all. Then the shop's server is drained, and another dies. The tests run in order.
 */

const MOVES = rounds("DATA_MOVES", 2);
const ALL_KEPT = { lost: [], doubled: [], damaged: [] };
const { lab, operator } = await testShop({ disk: { sizeMib: 8_000 } });
const { laptop, servers } = lab;
await Promise.all(servers.map(installGates));
const [ledger, visitors] = [new Ledger(lab), new Visitors(laptop, servers)];

interface Trial {
  readonly fault: string;
  readonly phase: MovePhase;
  /** Causes the fault, and repairs what a user would have to. */
  readonly strike: (move: HeldMove) => Promise<unknown>;
  /** Absent if the outcome depends on who is quicker. */
  readonly ends?: "done" | "failed";
  readonly killsCommand?: true;
}

async function statusIs(status: string, ...wanted: readonly Server[]): Promise<void> {
  const nodes = wanted.map(({ name }) => expect.objectContaining({ name, status }));
  await expect
    .poll(() => ask<NodeView[]>(lab, "/v1/nodes"), SOON)
    .toEqual(expect.arrayContaining(nodes));
}

/** After the change of owner there is no way back, and a manager can be replaced. */
function outcomeOf(role: keyof Roles, phase: MovePhase): Pick<Trial, "ends"> {
  return phase === "install" || role === "manager" ? { ends: "done" } : {};
}

function kill(role: keyof Roles, phase: MovePhase): Trial {
  const strike = ({ roles }: HeldMove): Promise<string> =>
    roles[role].sh("systemctl kill --kill-who main -s KILL orch");
  return { fault: `kill -9 of the ${role}`, phase, strike, ...outcomeOf(role, phase) };
}

function powerLoss(role: keyof Roles, phase: MovePhase): Trial {
  const strike = async (move: HeldMove): Promise<void> => {
    const server = move.roles[role];
    await server.powerOff();
    await move.release();
    await statusIs("down", server);
    // Only an install waits for a dead machine.
    if (role !== "target" || phase !== "install") await move.outcome();
    const owner = await ownerOf(lab, LEDGER);
    if (owner !== server) await ledger.servedBy(owner);
    await server.powerOn();
  };
  return {
    fault: `power loss of the ${role}`,
    phase,
    strike,
    ends: "failed",
    ...outcomeOf(role, phase),
  };
}

function dockerRestart(role: keyof Roles, phase: MovePhase): Trial {
  const strike = ({ roles }: HeldMove): Promise<string> =>
    roles[role].sh("systemctl restart docker");
  return { fault: `a restart of the ${role}'s Docker`, phase, strike, ...outcomeOf(role, phase) };
}

async function fillTarget(move: HeldMove): Promise<void> {
  const { target } = move.roles;
  await target.sh("fallocate -l $(df -B1 --output=avail /var | tail -1) /var/filler");
  const { failure } = await move.outcome();
  await target.sh("rm /var/filler");
  expect(failure?.code).toBe("too-large");
}

async function moveAgain({ roles }: HeldMove): Promise<void> {
  const second = await laptop.attempt(`orch volume move ${LEDGER}_data ${roles.manager.name}`);
  expect(second).toMatchObject({ code: 1, stderr: expect.stringContaining("is being moved") });
}

async function ledgerVersion(): Promise<number> {
  return (await ask<JobView>(lab, `/v1/jobs/${LEDGER}`)).version;
}

async function deployMeanwhile(move: HeldMove): Promise<void> {
  const next = (await ledgerVersion()) + 1;
  const goOn = async (): Promise<void> => {
    await expect.poll(ledgerVersion, SOON).toBe(next);
    await move.release();
  };
  await Promise.all([ledger.deploy({ environment: { RELEASE: `r${next}` } }), goOn()]);
  expect(await inPostgres(move.roles.target, LEDGER, "printenv RELEASE")).toBe(`r${next}`);
}

/** Each role in each phase. Both kinds of death take turns. */
function deaths(one: typeof kill, other: typeof kill): readonly Trial[] {
  return [
    one("target", "install"),
    other("source", "final"),
    one("manager", "stop"),
    other("target", "precopy"),
    other("source", "install"),
    one("target", "final"),
    one("source", "stop"),
    other("manager", "precopy"),
    one("manager", "install"),
    other("manager", "final"),
    other("target", "stop"),
    one("source", "precopy"),
  ];
}

const TRIALS: readonly Trial[] = [
  ...deaths(powerLoss, kill),
  dockerRestart("source", "precopy"),
  dockerRestart("target", "install"),
  { fault: "a full target", phase: "final", strike: fillTarget, ends: "failed" },
  { fault: "a second move", phase: "precopy", strike: moveAgain, ends: "done" },
  { fault: "a deploy", phase: "final", strike: deployMeanwhile, ends: "done" },
  {
    fault: "kill -9 of the command",
    phase: "stop",
    strike: (move) => move.killCommand(),
    ends: "done",
    killsCommand: true,
  },
  ...deaths(kill, powerLoss),
];

/** Gives each role to another server, so that a fault hits only one. */
async function castRoles(round: number): Promise<Roles> {
  for (const server of servers)
    await expect.poll(() => server.get("/readyz"), SOON).toHaveProperty("voters.length", 3);
  await statusIs("ready", ...servers);
  const source = await ownerOf(lab, LEDGER);
  const others = servers.filter((each) => each !== source);
  const other = (turn: number): Server => present(others[turn % 2], "there are three servers");
  return { source, target: other(round), manager: other(round + 1) };
}

async function lead(server: Server): Promise<void> {
  const role = async (): Promise<string> => (await server.get<LocalView>("/debug/raft")).role;
  const transfer = async (): Promise<string> => {
    if ((await role()) !== "leader") await laptop.sh(`orch cluster transfer ${server.name}`);
    return role();
  };
  await expect.poll(transfer, SOON).toBe("leader");
}

test("Postgres confirms transactions", SLOW, async () => {
  await ledger.deploy();
  const owner = await ownerOf(lab, LEDGER);
  await ledger.open(owner);
  expect(await ledger.lostOn(owner)).toEqual([]);
});

for (const round of MOVES) {
  const trial = present(TRIALS[(round - 1) % TRIALS.length], "a trial has its turn");
  test(`move ${round} loses nothing to ${trial.fault} in ${trial.phase}`, SLOW, async () => {
    const roles = await castRoles(round);
    await lead(roles.manager);
    const move = await HeldMove.start(lab, roles, trial.phase, () => ledger.servedBy(roles.source));
    await lead(roles.manager);
    const hit = await move.operation();
    expect(hit.phase).toBe(trial.phase);
    await trial.strike(move);
    await move.release();

    const [{ code, stderr }, { phase, failure }] = [await move.ended, await move.outcome()];
    const owner = phase === "done" ? roles.target : roles.source;
    // After exit code 0, nobody should have to wait.
    if (code === 0) await inPostgres(owner, LEDGER, "pg_isready");
    await ledger.servedBy(owner);
    const lost = await ledger.lostOn(owner);
    say(
      `Move ${round}, ${roles.source.name} to ${roles.target.name}: ${trial.fault} hit ${hit.phase}; ${phase}, exit ${code}; ${lost.length} of ${ledger.confirmed.length} lost${failure ? ` (${failure.message})` : ""}`,
    );
    expect(lost).toEqual([]);
    if (code !== 0 && failure === null && !trial.killsCommand) say(stderr);
    expect(code).toBe(trial.killsCommand ? 137 : Number(phase !== "done"));
    expect(stderr).not.toContain(hit.source?.node);
    expect(phase).toBeOneOf(trial.ends ? [trial.ends] : ["done", "failed"]);
    expect((await ownerOf(lab, LEDGER)).name).toBe(owner.name);
    for (const other of servers.filter((each) => each !== owner))
      expect(await other.sh(`echo ${containerOf(LEDGER)}`)).toBe("");
  });
}

test("the moves have damaged no table", SLOW, async () => {
  const check = "pg_amcheck --install-missing --heapallindexed";
  expect(await inPostgres(await ownerOf(lab, LEDGER), LEDGER, check)).toBe("");
});

async function volumesOn({ name }: Server): Promise<readonly string[]> {
  const { volumes } = await ask<VolumeDataView>(lab, "/v1/volume-data");
  return volumes.filter(({ nodeName }) => nodeName === name).map((each) => each.name);
}

test("a drain with data empties the server of the shop's database", SLOW, async () => {
  await statusIs("ready", ...servers);
  // No scheduled copy may save the order that a later test expects to lose.
  await operator.sh(`sed -i "s/every: 15m/every: 24h, max_pause: 1m/" compose.yaml
    orch ingress enable --internal-ca; orch run; orch cert ca >/root/root.crt`);
  const server = await operator.serverOf("db");
  const volumes = await volumesOn(server);
  visitors.servers = servers.filter((each) => each !== server);
  const visits = await visitors.during(async () => {
    await visitors.served();
    await laptop.sh(`orch node drain ${server.name} --with-data`);
    expect([await volumesOn(server), await server.sh("docker ps -q")]).toEqual([[], ""]);
    await visitors.served();
  });
  expect(await visitors.audit()).toEqual(ALL_KEPT);
  expect(await ledger.lostOn(await ownerOf(lab, LEDGER))).toEqual([]);
  say(
    `Drain of ${volumes.join(", ")}: ${visits.filter(isConfirmed).length} of ${visits.length} visits confirmed, and none of them lost`,
  );
  await laptop.sh(`orch node undrain ${server.name}`);
});

/** The machine that dies, and the writes that only it has. */
let death: {
  readonly server: Server;
  readonly order: string;
  readonly copiedMs: number;
  readonly atMs: number;
};

test("the shop waits for a dead server, and the status names the copy", SLOW, async () => {
  const server = await operator.serverOf("db");
  const recover = { after: "10s", max_age: "1h" };
  // The drain may have put these on other servers.
  for (const volume of [`${LEDGER}_data`, "shop_uploads"])
    await laptop.sh(`orch volume move ${volume} ${server.name}`);
  await ledger.deploy(
    { stop_grace_period: "5s", "x-orch": { partition: "at-most-one" } },
    { "x-orch": { copies: 1, every: "30m", max_pause: "1m", recover } },
  );
  await expect.poll(async () => (await detailsOf(lab, LEDGER)).copies, SOON).toHaveLength(1);
  const copiedMs = Date.now();
  await Promise.all((await volumesOn(server)).map((name) => laptop.sh(`orch volume copy ${name}`)));
  const order = await visitors.visit("order");
  expect(order.status).toBe(201);
  await ledger.servedBy(server);
  await server.powerOff();
  death = { server, order: order.name, copiedMs, atMs: Date.now() };
  visitors.servers = servers.filter(({ isOn }) => isOn);

  const { volumes } = await ask<VolumeDataView>(lab, "/v1/volume-data?volume=shop_db");
  const copy = `copy is on ${volumes[0]?.copies[0]?.nodeName} and is (less than )?\\d+ minutes old`;
  let status = "";
  const read = async (): Promise<string> => (status = (await laptop.attempt("orch status")).stdout);
  await expect
    .poll(read, SOON)
    .toMatch(new RegExp(`shop\\.db[^]*${copy}[^]*orch volume recover shop_db`));
  say(status);
});

test("the ledger recovers by itself, and loses only what came after its copy", SLOW, async () => {
  await expect.poll(() => volumesOn(death.server), SOON).not.toContain(`${LEDGER}_data`);
  const owner = await ownerOf(lab, LEDGER);
  await ledger.servedBy(owner);
  const lost = await ledger.lostOn(owner);
  expect(lost[0]?.atMs).toBeGreaterThan(death.copiedMs);
  say(
    `Automatic recovery: back after ${Math.round((Date.now() - death.atMs) / 1000)} s, without the ${lost.length} transactions after the copy`,
  );
  expect(await volumesOn(death.server)).toContain("shop_db");
});

test("the shop recovers on request, and loses only the order after its copy", SLOW, async () => {
  expect((await laptop.attempt("orch volume recover shop_db")).code).not.toBe(0);
  expect(await volumesOn(death.server)).toEqual(["shop_db", "shop_uploads"]);
  // The uploads have a route, so the site works only after the second recovery.
  expect(await laptop.attempt("orch volume recover shop_db --yes")).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/The data is in place[^]*orch volume recover shop_uploads/),
  });
  say(await operator.sh("orch volume recover shop_uploads --yes"));
  await visitors.during(() => visitors.served());
  expect(await visitors.audit()).toEqual({ ...ALL_KEPT, lost: [death.order] });
});

test("the old owner returns, runs no database, and keeps its data", SLOW, async () => {
  const { server, order } = death;
  const from = ledger.confirmed.length;
  const stamp = `find /var/lib/docker/volumes/shop_db -newermt @${Math.floor(Date.now() / 1000)}`;
  await server.powerOn();
  await statusIs("ready", server);
  visitors.servers = servers;
  await visitors.during(() => visitors.served());
  expect(await visitors.audit()).toEqual({ ...ALL_KEPT, lost: [order] });
  expect(
    await server.sh(`docker ps -q --filter volume=shop_db --filter volume=${LEDGER}_data`),
  ).toBe("");
  expect(ledger.confirmed.slice(from).filter(({ host }) => host === server.host)).toEqual([]);
  expect(await server.sh(stamp), "the old database has not even started").toBe("");

  await laptop.sh(`orch volume recover shop_db --from ${server.name} --generation in-place --yes`);
  await expect
    .poll(() => visitors.list("/orders"), SOON)
    .toContainEqual(expect.objectContaining({ item: order }));
});
