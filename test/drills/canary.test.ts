import { expect, test } from "vitest";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { present } from "../../lib/assert.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { DOMAIN, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: compose/job/canary node/core/views/jobs/canary node/features/ingress/haproxy/canary
// Covers: node/features/ingress/traffic/ scheduler/rollout/ state/apply/jobs/canary
// Covers: state/jobs/canary state/schemas/services/canary

/* Releases of examples/shop with a canary, judged by what visitors get. The tests run in order. */

const { lab, operator } = await testShop();
const visitors = new Visitors(lab.laptop, lab.servers);
const LONG = { timeout: 500_000 };
const SOON = { timeout: 240_000, interval: 1_000 };
const FLAKY = `
@app.before_request
def flake():
    import random
    if request.path != "/health" and random.random() < 0.2:
        abort(500)
`;

async function type(command: string, exit = 0): Promise<string> {
  const { code, stdout } = await lab.laptop.attempt(`exec 2>&1; cd shop; ${command}`);
  process.stdout.write(`$ ${command}\n${stdout}[exit ${code}]\n`);
  expect({ code, stdout }).toMatchObject({ code: exit });
  return stdout;
}

/** The shop gets no copies of its data here, because a late one would be a problem of its own. */
async function writeRelease(name: string, keys: string, code = ""): Promise<void> {
  await operator.sh(`git checkout --quiet app compose.yaml
    sed -i '/^x-orch:/,+1d' compose.yaml
    sed -i 's/the shop</${name}</' app/web.py
    sed -i 's/in .env}" }/in .env}", canary: ${keys} }/' compose.yaml`);
  await lab.laptop.sh("cat >>shop/app/web.py", code);
}

async function canary() {
  const job: JobView = JSON.parse(await operator.sh("orch job status shop --json"));
  return job.services.find(({ name }) => name === "web")?.rollout?.canary;
}

function admitClients(isOpen: boolean): Promise<string> {
  const sql = `ALTER DATABASE postgres ALLOW_CONNECTIONS ${isOpen}`;
  return operator.sh(`orch exec --user postgres shop.db psql template1 --command '${sql}'`);
}

/** Returns the statuses that ten requests a second to each server get while `work` runs. */
async function underLoad(work: () => Promise<unknown>): Promise<readonly string[]> {
  const loads = lab.servers.map(
    ({ host }) => `curl --silent --rate 10/s --max-time 20 --cacert /root/root.crt \\
      --resolve ${DOMAIN}:443:${host} 'https://${DOMAIN}/reports?[1-9999]' --output /dev/null \\
      --write-out '%{stderr}%{http_code}\\n' >/dev/null 2>/tmp/load-${host} & echo $!`,
  );
  const pids = await lab.laptop.sh(loads.join("\n"));
  try {
    await work();
  } finally {
    await lab.laptop.sh(`kill ${pids.split(/\s+/).join(" ")}`);
  }
  return (await lab.laptop.sh("cat /tmp/load-*")).match(/\d{3}/g) ?? [];
}

test("the shop opens", LONG, async () => {
  await operator.sh("orch ingress enable --internal-ca; orch cert ca >/root/root.crt");
  await writeRelease("first", "{ for: 5m }");
  await type("orch run");
  expect((await visitors.visit("page")).text).toContain("first");
});

test("a release that fails a fifth of its requests goes back by itself", LONG, async () => {
  await writeRelease("flaky", "{ share: 10%, for: 5m }", FLAKY);
  const statuses = await underLoad(async () => {
    expect(await type("orch run", 1)).toMatch(/the canary of web failed \d+ of \d+ requests/);
  });
  const failed = statuses.filter((status) => status !== "200").length;
  process.stdout.write(`${failed} of ${statuses.length} requests have failed\n`);
  expect(failed).toBeGreaterThanOrEqual(5);
  expect(failed / statuses.length).toBeLessThan(0.03);
  expect((await visitors.visit("page")).text).toContain("first");
});

test("a good release passes, although its database and its manager fail", LONG, async () => {
  await writeRelease("good", "{ share: 30%, for: 40s }");
  const statuses = await underLoad(async () => {
    await type("orch run -d");
    await expect.poll(canary, SOON).toMatchObject({ state: "serving" });
    await admitClients(false);
    const refused = async () => Number(await lab.laptop.sh("cat /tmp/load-* | grep -c 503; true"));
    await expect.poll(refused, SOON).toBeGreaterThan(400);
    await admitClients(true);
    const nodes: NodeView[] = JSON.parse(await operator.sh("orch node ls --json"));
    const name = nodes.find(({ manager }) => manager)?.name;
    const leader = lab.servers.find((server) => server.name === name);
    await present(leader, "a server manages").sh("systemctl kill -s KILL --kill-whom=main orch");
    await expect.poll(canary, SOON).toMatchObject({ state: "passed" });
    await type("orch run");
  });
  expect(new Set(statuses)).toEqual(new Set(["200", "503"]));
  expect((await visitors.visit("page")).text).toContain("good");
});

test("a release without visitors is no success until it is promoted", LONG, async () => {
  await writeRelease("unseen", "{ for: 10s }");
  expect(await type("orch run", 1)).toContain("orch job promote shop.web");
  expect(await type("orch status", 1)).toContain("too few requests");
  await type("orch job promote shop.web");
  await type("orch status");
  expect((await visitors.visit("page")).text).toContain("unseen");
  await type("orch job promote shop", 1);
});
