import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { orch } from "../fixtures/orch-process.ts";
import { RealCluster } from "../fixtures/real-cluster.ts";
import type { JobSpecView } from "../../contract/jobs/jobs.ts";

/* An owner with the production files, and a colleague without them. The tests run in order. */

const root = mkdtempSync(join(tmpdir(), "orch-variables-"));
const COMPOSE = `name: shop
services:
  web:
    command: [sh, -c, 'test "$$MODE" != broken && exec sleep 600']
    env_file: web.env
    environment: { URL: "db://\${PASSWORD:?}@\${HOST:-db}", MODE: "\${MODE:-}", DEBUG: }
    deploy: { update_config: { monitor: 300ms } }
  idle: { command: [sleep, "600"] }
`;
const PROJECTS = {
  owner: { ".env": "PASSWORD=real", "web.env": "MAIL='k$y'\nOLD=1" },
  colleague: { ".env": "PASSWORD=dev\nDEBUG=1", "web.env": "MAIL=dev\nTRACE=1" },
  bare: {},
  nowhere: null,
};
let cluster: RealCluster;

async function as(project: keyof typeof PROJECTS, line: string, env: object = {}, input = "") {
  const variables = {
    ORCH_HOST: `unix://${present(cluster.nodes[0], "it runs").socketPath}`,
    ...env,
  };
  const cwd = join(root, project);
  const { code, stdout, stderr } = await orch(line.split(" "), variables, input, undefined, cwd);
  return `${code}: ${stdout}${stderr}`;
}

async function spec() {
  const {
    version,
    spec: { services },
  } = await present(cluster.nodes[0], "it runs").get<JobSpecView>("/v1/jobs/shop/spec");
  const web = present(
    services.find(({ name }) => name === "web"),
    "it has web",
  );
  return { version, replicas: web.replicas, environment: web.environment };
}

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 1 });
  for (const [name, files] of Object.entries(PROJECTS)) {
    mkdirSync(join(root, name));
    for (const [file, text] of Object.entries(files ? { "compose.yaml": COMPOSE, ...files } : {}))
      writeFileSync(join(root, name, file), text);
  }
});

afterAll(async () => {
  await cluster.stop();
  rmSync(root, { recursive: true });
});

test("after an import, each colleague deploys the same job", async () => {
  expect(await as("owner", "run")).toMatch(/^0:/);
  const first = await spec();
  expect(await as("bare", "plan")).toMatch(/^1:.*PASSWORD is required.*orch env set/s);
  for (const file of [".env", "web.env"])
    expect(await as("owner", `env import shop ${file}`)).toMatch(
      /^0:.*No service of shop changes/s,
    );
  expect(await as("bare", "plan")).toMatch(/^0:.*From the cluster: PASSWORD, the file web.env/s);
  const said = await as("colleague", "run", { PASSWORD: "typed" });
  expect(said).toContain("The cluster's PASSWORD wins over your shell");
  expect(await spec()).toEqual(first);
  expect(first.environment).toMatchObject({ URL: "db://real@db", MAIL: "k$y" });
  expect(await as("bare", "restart -q web")).toMatch(/^0:/);
});

test("--local-env prefers the caller's own files", async () => {
  const plan = await as("colleague", "plan --local-env --show-values");
  for (const part of ["From .env: DEBUG, PASSWORD", "db://dev@db", "TRACE"])
    expect(plan).toContain(part);
});

test("no listing shows a value unasked", async () => {
  const lines = ["env ls shop", "env ls shop --json", "secret ls", "job deployments shop"];
  for (const line of lines) expect(await as("nowhere", line)).not.toMatch(/real|k\$y|^1:/);
  expect(await as("nowhere", "env ls shop --show-values")).toMatch(/PASSWORD +\.env +real/);
});

test("a change needs no checkout, changes nothing else, and a rollback takes it back", async () => {
  await as("nowhere", "scale shop.web=2");
  const [before, idle] = [await spec(), await as("nowhere", "ps -q shop.idle")];
  expect(await as("nowhere", "env set shop PASSWORD", {}, "new one\n")).toMatch(/^0:/);
  expect(await as("nowhere", "env rm shop OLD --file web.env")).toMatch(/^0:/);
  const { OLD: _removed, ...rest } = before.environment;
  const environment = { ...rest, URL: "db://new one@db" };
  expect(await spec()).toEqual({ version: before.version + 2, replicas: 2, environment });
  expect(await as("nowhere", "ps -q shop.idle")).toBe(idle);
  expect(await as("nowhere", `rollback shop --to ${before.version}`)).toMatch(/^0:/);
  expect(await as("bare", "run")).toMatch(/^0:/);
  expect((await spec()).environment).toEqual(before.environment);
});

test("a value that breaks the job goes back, and one that was only stored stays", async () => {
  const before = await spec();
  expect(await as("nowhere", "env set shop LATER=1 --no-deploy")).toContain("next deployment");
  expect(await as("nowhere", "env set shop MODE=broken")).toMatch(/^1:/);
  expect(await as("nowhere", "env rm shop PASSWORD")).toMatch(/^1:.*PASSWORD is required/s);
  expect((await spec()).environment).toEqual(before.environment);
  expect(await as("nowhere", "env ls -q shop")).toBe("0: LATER\nPASSWORD\nMAIL\nOLD\n");
});

test("after a rollback to other files, a change brings back nothing of the newer ones", async () => {
  const before = await spec();
  const newer = COMPOSE.replace("DEBUG: }", 'DEBUG: , NEW: "${HOST:-db}" }');
  writeFileSync(join(root, "bare", "compose.yaml"), newer);
  expect(await as("bare", "run")).toMatch(/^0:/);
  writeFileSync(join(root, "bare", "compose.yaml"), COMPOSE);
  expect(await as("nowhere", `rollback shop --to ${before.version}`)).toMatch(/^0:/);
  expect(await as("nowhere", "env set shop HOST=other")).toContain("after a rollback");
  expect((await spec()).environment).toEqual(before.environment);
  await as("nowhere", "env rm shop HOST");
});

test("of changes that are made at once, each is refused or kept", async () => {
  expect(await as("bare", "run")).toMatch(/^0:/);
  const names = ["MODE", "DEBUG", "HOST"];
  const said = await Promise.all(
    names.map((name) => as("nowhere", `env set shop ${name}=x --no-wait`)),
  );
  const done = names.filter((_, nth) => said[nth]?.startsWith("0:"));
  const kept = (await as("nowhere", "env ls -q shop")).split(/\s/);
  expect([done.length > 0, done.filter((name) => !kept.includes(name))]).toEqual([true, []]);
  for (const name of done) await as("nowhere", `env rm shop ${name}`);
});

test("a token deploys with the variables, and needs a grant to change them", async () => {
  const create = async (name: string, rights: string) => ({
    ORCH_TOKEN: /orchapi1-\S+/.exec(await as("nowhere", `token create ${name} ${rights}`))?.[0],
  });
  const plain = await create("plain", "--role deploy --job shop --allow process");
  expect(await as("bare", "run", plain)).toMatch(/^0:/);
  expect(await as("bare", "env set shop HOST=x", plain)).toMatch(/^77:.*grant variables/s);
  const others = [
    await create("viewer", "--role view"),
    await create("stranger", "--role deploy --job blog"),
    await create("weak", "--role deploy --job shop"),
  ];
  for (const token of others)
    expect(await as("bare", "env ls shop --show-values", token)).toMatch(/^77:/);
});

test("the variables outlast their job, and a rename takes them along", async () => {
  expect(await as("bare", "down --yes")).toMatch(/^0:/);
  expect(await as("bare", "run")).toMatch(/^0:/);
  expect((await spec()).environment).toMatchObject({ URL: "db://real@db", MODE: "" });
  expect(await as("nowhere", "job rename shop store --yes")).toMatch(/^0:/);
  expect(await as("bare", "plan --name store")).toMatch(/From the cluster: PASSWORD/);
});
