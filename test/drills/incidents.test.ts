import { afterAll, expect, test } from "vitest";
import type { JobView } from "../../contract/jobs/jobs.ts";
import { present } from "../../lib/assert.ts";
import type { Server } from "../fixtures/servers/server.ts";
import { type Agreement, Displays } from "../fixtures/shop/displays.ts";
import { Inbox } from "../fixtures/shop/inbox.ts";
import { installS3, REPOSITORY, SECRETS, startS3 } from "../fixtures/shop/s3.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { Visitors } from "../fixtures/shop/visitors.ts";

// Covers: cli/commands/cluster/notify cli/ui/ cli/wait/ conditions/ node/api/routes/receivers
// Covers: node/core/manager/notifications node/core/manager/verdicts node/core/views/
// Covers: node/core/views/jobs/ node/core/views/tasks/ node/features/ingress/probes/
// Covers: node/features/metrics/ node/features/notify/ state/apply/receivers state/receivers
// Covers: test/fixtures/receivers

/*
 * Incidents of examples/shop. In each, `orch run`, `orch status`, the page and the metrics must
 * agree with each other and with what visitors get. The outages also check the notifications. The
 * tests run in order. Many checks are soft, so that a failed test still mends the shop.
 */

const { lab, operator } = await testShop();
const visitors = new Visitors(lab.laptop, lab.servers);
const inbox = new Inbox(lab);
const SLOW = { timeout: 500_000 };
const SOON = { timeout: 60_000, interval: 500 };
const SERVED: Answers = { page: 200, order: 201, upload: 201 };
const COLUMNS = ["incident", "orch run", "orch status", "page", "metrics", "visitors", "seconds"];
const table: (readonly string[])[] = [COLUMNS, COLUMNS.map(() => "---")];
let displays: Displays;

type Answers = Partial<Record<"page" | "order" | "upload", number>>;

interface Run {
  readonly output: string;
  readonly summary: string;
}

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

afterAll(() => inbox.close());
afterAll(() => print(table.map((row) => `| ${row.join(" | ")} |`).join("\n")));

/** Runs a command in the shop's folder, prints what it says, and checks its exit code. */
async function type(command: string, exit = 0): Promise<string> {
  const startMs = performance.now();
  const { code, stdout } = await lab.laptop.attempt(`exec 2>&1; cd shop; ${command}`);
  print(`$ ${command}\n${stdout}[exit ${code} after ${seconds(performance.now() - startMs)} s]\n`);
  expect.soft(code, `${command}\n${stdout}`).toBe(exit);
  return stdout;
}

function seconds(durationMs: number | null): string {
  return durationMs === null ? "-" : (durationMs / 1_000).toFixed(1);
}

/** `orch run` must end as the cluster has recorded it: with this code of failure, or well. */
async function run(failure: string | null): Promise<Run> {
  const output = await type("orch run", failure === null ? 0 : 1);
  const { deployment }: JobView = JSON.parse(await operator.sh("orch job status shop --json"));
  const recorded = { outcome: deployment?.outcome, code: deployment?.failure?.code ?? null };
  expect.soft(recorded).toEqual({ outcome: failure ? "failed" : "succeeded", code: failure });
  return { output, summary: `${recorded.outcome} ${recorded.code ?? ""}`.trim() };
}

async function visitorsGet(answers: Answers): Promise<void> {
  const servers = lab.servers.filter(({ isOn }) => isOn);
  const kinds = (["page", "order", "upload"] as const).filter((kind) => kind in answers);
  const visit = async (server: Server): Promise<Answers> => {
    const visits = await Promise.all(kinds.map((kind) => visitors.visit(kind, server)));
    return Object.fromEntries(visits.map(({ kind, status }) => [kind, status]));
  };
  await expect
    .poll(() => Promise.all(servers.map(visit)), SOON)
    .toEqual(servers.map(() => answers));
}

/** Checks what visitors get, and adds the incident to the table. */
async function record(ran: Run, said: Agreement, answers: Answers): Promise<void> {
  const { status, page, metrics, afterMs, problems } = said;
  print(`$ orch status\n${status.stdout}`);
  await visitorsGet(answers);
  const { currentTestName = "" } = expect.getState();
  table.push([
    currentTestName,
    ran.summary,
    [`exit ${status.code}`, ...problems.map(({ code }) => code)].join(", "),
    page.join("; ") || "no problem",
    metrics === null ? "the scrape fails" : metrics.join("; ") || "no problem",
    Object.entries(answers).flat().join(" "),
    seconds(afterMs),
  ]);
}

/** Types a command that `orch status` has printed for a problem. */
function follow(said: Agreement, code: string, kind: "remedy" | "diagnosis"): Promise<string> {
  const advice = said.problems.find((each) => each.code === code)?.[kind];
  const command = `orch ${present(advice, `${code} has a ${kind}`).arguments.join(" ")}`;
  expect.soft(said.status.stdout).toContain(command);
  return type(command);
}

async function allIsWell(): Promise<void> {
  await displays.agreeOn();
  await visitorsGet(SERVED);
}

function sql(statement: string): Promise<string> {
  return operator.sh(`orch exec --user postgres shop.db psql --command '${statement}'`);
}

/** Puts the number of a release into the image, the shop's page and the nightly report. */
async function writeRelease(release: number): Promise<void> {
  await operator.sh(`git checkout --quiet app; echo release-${release} >app/RELEASE
    sed -i 's/the shop</release-${release}</' app/web.py
    sed -i 's/count(\\*) FROM orders/${release}/' app/nightly.py`);
}

async function everythingRuns(release: number): Promise<void> {
  const [page, ...files] = await Promise.all([
    visitors.visit("page"),
    type("orch exec shop.worker cat RELEASE"),
    type("orch exec shop.uploads cat RELEASE"),
    type("orch task run shop.web -- cat RELEASE"),
  ]);
  for (const text of [page.text, ...files]) expect.soft(text).toContain(`release-${release}`);
  const before = await visitors.list("/reports");
  await type("orch job trigger shop.nightly");
  expect.soft(await visitors.list("/reports")).toMatchObject([...before, { orders: release }]);
}

function onAll(work: (server: Server) => Promise<unknown>): Promise<unknown> {
  return Promise.all(lab.servers.map(work));
}

/** Returns the new manager. */
async function moveManagerFrom(server: Server): Promise<Server> {
  const other = lab.server(server.name === "s1" ? 2 : 1);
  await operator.sh(`orch cluster transfer ${other.name}`);
  return other;
}

/** Returns the messages with problems, from the server's death to its return. */
async function lose(server: Server, meanwhile: () => Promise<unknown>) {
  await server.powerOff();
  const heard = [];
  try {
    heard.push(...(await inbox.hear("problems", "node-down")));
    await meanwhile();
  } finally {
    await server.powerOn();
  }
  heard.push(...(await inbox.hear("resolved", "node-down")).slice(0, -1));
  await Promise.all([allIsWell(), inbox.allIsWell()]);
  return heard.filter(({ problems }) => problems.length > 0);
}

function messageAbout({ name }: Server) {
  return { text: expect.stringContaining(`orch node rm ${name}`) };
}

test("the shop opens", SLOW, async () => {
  await inbox.subscribe();
  await operator.sh("orch ingress enable --internal-ca");
  displays = await Displays.open(lab);
  await writeRelease(1);
  const [ran] = await Promise.all([run(null), onAll((server) => server.install("ufw"))]);
  expect.soft(ran.output).not.toMatch(/warning/i);
  await operator.sh("orch cert ca >/root/root.crt");
  await allIsWell();
});

test("the deployment and a reboot send no message", SLOW, async () => {
  await operator.sh(`orch node reboot ${(await operator.serverOf("db")).name} --yes`);
  expect(await inbox.messages()).toMatchObject([{ problems: [], resolved: [] }]);
  await inbox.allIsWell();
});

// The printed remedies are for a server that is gone for good, and this one returns.
test("the database's server loses power", SLOW, async () => {
  const server = await operator.serverOf("db");
  await moveManagerFrom(server);
  const heard = await lose(server, async () => {
    const said = await displays.agreeOn(`node-down ${server.name}`, "data-unavailable shop.db");
    const ran = await run("data-unavailable");
    expect.soft(ran.output).toContain(`shop_db is on ${server.name}`);
    await record(ran, said, { page: 200, order: 503 });
  });
  // The failed `orch run` is news of its own, and may bring along late effects of the outage.
  const ofTheRun = {
    problems: expect.arrayContaining([expect.objectContaining({ code: "deployment-failed" })]),
  };
  expect(heard).toMatchObject([messageAbout(server), ofTheRun]);
});

test("a dead manager is one message", SLOW, async () => {
  const server = await moveManagerFrom(await operator.serverOf("db"));
  const heard = await lose(server, () => displays.agreeOn(`node-down ${server.name}`));
  expect(heard).toMatchObject([messageAbout(server)]);
});

test("the quorum is lost", SLOW, async () => {
  const survivor = await operator.serverOf("web");
  const lost = lab.servers.filter((each) => each !== survivor);
  await Promise.all(lost.map((each) => each.powerOff()));
  let heartbeats: number;
  try {
    const said = await displays.agreeOn("no-quorum");
    const output = await type("orch run", 75);
    expect.soft(output).toMatch(/no manager|quorum/i);
    await record({ output, summary: "refused" }, said, { page: 200 });
    expect(await inbox.hear("problems", "no-quorum")).toMatchObject([
      { text: expect.stringContaining(`No answer from ${lost[0]?.name} and ${lost[1]?.name}`) },
    ]);
    heartbeats = await inbox.heartbeats();
  } finally {
    await Promise.all(lost.map((each) => each.powerOn()));
  }
  await inbox.hear("resolved", "no-quorum");
  expect(await inbox.heartbeats()).toBeGreaterThan(heartbeats);
  await Promise.all([allIsWell(), inbox.allIsWell()]);
  await run(null);
});

test("the nightly run fails", async () => {
  const { length } = await visitors.list("/reports");
  await sql("ALTER TABLE reports ADD CONSTRAINT closed CHECK (false) NOT VALID");
  await type("orch job trigger shop.nightly", 1);
  const said = await displays.agreeOn("run-failed shop.nightly");
  await record(await run(null), said, SERVED);
  expect.soft(await follow(said, "run-failed", "diagnosis")).toContain('constraint "closed"');
  expect(await operator.sh("orch logs shop.nightly")).toContain("Traceback");
  expect((await inbox.hear("problems", "run-failed")).at(-1)?.text).toContain("orch job trigger");
  await sql("ALTER TABLE reports DROP CONSTRAINT closed");
  await follow(said, "run-failed", "remedy");
  expect(await visitors.list("/reports")).toHaveLength(length + 1);
  await allIsWell();
});

test("the web of a release crashes", async () => {
  await writeRelease(2);
  await operator.sh("echo 'import payments' >>app/web.py");
  const ran = await run("update-rolled-back");
  expect.soft(ran.output).toContain("shop.web");
  const said = await displays.agreeOn("update-rolled-back shop");
  await record(ran, said, SERVED);
  expect.soft(await follow(said, "update-rolled-back", "diagnosis")).toContain("payments");
  await everythingRuns(1);
  // The remedy appears when the rollback has ended.
  await expect
    .poll(() => type("orch status || true"), { timeout: 60_000 })
    .toContain("accept what runs now");
  await follow(await displays.agreeOn("update-rolled-back shop"), "update-rolled-back", "remedy");
  await allIsWell();
});

test("a migration fails", async () => {
  await writeRelease(3);
  await operator.sh("echo 'ALTER TABLE coupons ADD code text' >app/migrations/002-coupons.sql");
  let said: Agreement;
  try {
    const ran = await run("update-rolled-back");
    expect.soft(ran.output).toMatch(/shop\.migrate[^]*relation "coupons" does not exist/);
    said = await displays.agreeOn("step-failed shop.migrate");
    await record(ran, said, SERVED);
    await everythingRuns(1);
  } finally {
    await sql("CREATE TABLE coupons ()");
  }
  await follow(said, "step-failed", "remedy");
  await sql("SELECT code FROM coupons");
  await everythingRuns(3);
  await allIsWell();
});

test("a task exits twice, and recovers", async () => {
  const { id, attempts } = present((await operator.tasks("worker"))[0], "the worker runs");
  for (const more of [1, 2]) {
    // The command ends with its container, so its exit code says nothing.
    await lab.laptop.attempt(`orch exec ${id} sh -c 'kill -9 -1'`);
    const again = { id, attempts: attempts + more, pause: null };
    await expect.poll(() => operator.tasks("worker"), SOON).toMatchObject([again]);
  }
  await record(await run(null), await displays.agreeOn(), SERVED);
  expect(await operator.tasks("worker")).toMatchObject([{ id, attempts: attempts + 2 }]);
});

test("the worker is in a crash loop", async () => {
  await sql("ALTER TABLE orders RENAME shipped_at TO sent_at");
  try {
    const said = await displays.agreeOn("keeps-failing shop.worker");
    await record(await run("keeps-failing"), said, SERVED);
    expect.soft(await follow(said, "keeps-failing", "diagnosis")).toContain("shipped_at");
    expect((await visitors.list("/orders")).at(-1)).toMatchObject({ sent_at: null });
  } finally {
    await sql("ALTER TABLE orders RENAME sent_at TO shipped_at");
  }
  await allIsWell();
  const unshipped = expect.objectContaining({ shipped_at: null });
  await expect.poll(() => visitors.list("/orders"), SOON).not.toContainEqual(unshipped);
});

test("a route has the wrong port", async () => {
  await operator.sh(`sed -i 's|"[^"]*}/uploads"|{ name: &, port: 8001 }|' compose.yaml`);
  try {
    const ran = await run("not-served");
    expect.soft(ran.output).toContain("8001");
    await record(ran, await displays.agreeOn("route-port-closed shop"), { ...SERVED, upload: 503 });
  } finally {
    await operator.sh("git checkout --quiet compose.yaml");
    await run(null);
  }
  await allIsWell();
});

test("the firewalls close ports 80 and 443", async () => {
  await onAll((server) => server.sh("ufw allow 22/tcp; ufw allow 7400; ufw --force enable"));
  try {
    const said = await displays.agreeOn(...lab.servers.map(({ name }) => `port-blocked ${name}`));
    const ran = await run("not-served");
    expect.soft(ran.output).toContain("ufw allow 443/tcp");
    await record(ran, said, { page: 0 });
    await onAll((server) => {
      const own = said.problems.find(({ subject }) => subject.name === server.name);
      return server.sh(present(/`(ufw .+?)`/.exec(own?.cause ?? "")?.[1], "it names a command"));
    });
    await allIsWell();
  } finally {
    await onAll((server) => server.sh("ufw disable"));
  }
});

test("Docker stops on a server without data", async () => {
  const holders = await Promise.all([operator.serverOf("db"), operator.serverOf("uploads")]);
  const server = present(
    lab.servers.find((each) => !holders.includes(each)),
    "one has no data",
  );
  await server.sh("systemctl stop docker.socket docker");
  try {
    const said = await displays.agreeOn(`engine-lost ${server.name}`);
    await record(await run(null), said, SERVED);
    expect(await operator.tasks("web")).toHaveLength(2);
  } finally {
    await server.sh("systemctl start docker");
  }
  await allIsWell();
});

test("a late backup is reported, and no message has had a secret or output", SLOW, async () => {
  await installS3(lab.laptop);
  await startS3(lab.laptop);
  await operator.sh(`orch backup add far ${REPOSITORY} ${SECRETS} --every 30s; systemctl stop s3`);
  await inbox.hear("problems", "backup-late");
  const all = JSON.stringify(await inbox.messages());
  const password = await operator.sh("sed -n s/DB_PASSWORD=//p .env");
  for (const secret of ["hush-", "Traceback", password]) expect(all).not.toContain(secret);
  await expect.poll(() => inbox.mails(), SOON).toBeGreaterThanOrEqual(inbox.read);
});

test("the shop has kept all that it has confirmed", async () => {
  expect(await visitors.audit()).toEqual({ lost: [], doubled: [], damaged: [] });
});
