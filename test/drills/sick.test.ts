import { expect, test } from "vitest";
import type { Condition } from "../../contract/conditions.ts";
import { present } from "../../lib/assert.ts";
import { importHookImage } from "../fixtures/provider.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { DOMAIN, isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: node/core/ingress/ conditions/sick-tasks node/features/ingress/health/
// Covers: node/features/ingress/pools node/features/ingress/probes/ scheduler/maintenance/sick
// Covers: scheduler/rollout/route-checks conditions/route-checks state/ingress/heirs
// Covers: scheduler/rollout/awaited-probes scheduler/rollout/answers scheduler/rollout/backend
// Covers: state/ingress/answers state/schemas/ingress/answers

/* A site without a health check gets bad releases and sick tasks. The tests run in order. */

const { lab } = await testShop();
const { laptop, servers } = lab;
const visitors = new Visitors(laptop, servers);
const LONG = { timeout: 500_000 };
const SOON = { timeout: 240_000, interval: 1_000 };
const PROGRAM = `mkdir -p /www/cgi-bin; cd /www; echo $$STATUS >status
        printf '#!/bin/sh\\necho "HTTP/1.1 $$(cat /www/status) X"; echo; echo page\\n' >cgi-bin/index.cgi
        chmod +x cgi-bin/index.cgi; echo serves $$STATUS; exec busybox httpd -f -p 80`;

function serverOf(status: number): string {
  return `image: debian:13-slim
    command:
      - sh
      - -c
      - |
        ${PROGRAM}
    init: true
    environment: { STATUS: ${status} }`;
}

/** Returns what `orch run` prints, which must end with this exit code. */
async function release(
  status: number,
  exit: number,
  keys = "deploy: { replicas: 3 }",
  service = "web",
): Promise<string> {
  const file = `name: site
services:
  ${service}:
    ${serverOf(status)}
    ${keys}
    x-orch: { domain: ${DOMAIN} }`;
  return ending("cat >compose.yaml; orch run", exit, file);
}

async function ending(command: string, exit: number, input?: string): Promise<string> {
  const { code, stdout } = await laptop.attempt(`exec 2>&1; ${command}`, input);
  process.stdout.write(`$ ${command}\n${stdout}[exit ${code}]\n`);
  expect({ code, stdout }).toMatchObject({ code: exit });
  return stdout;
}

async function problems(): Promise<readonly Condition[]> {
  const all: Condition[] = JSON.parse(
    (await laptop.attempt("orch status --json")).stdout,
  ).conditions;
  return all.filter(({ severity }) => severity === "critical" || severity === "warning");
}

async function failuresDuring(work: () => Promise<unknown>): Promise<readonly unknown[]> {
  return (await visitors.during(work, ["page"])).filter((visit) => !isConfirmed(visit));
}

test("a first deployment that answers 500 fails, and its mend passes", LONG, async () => {
  await importHookImage(laptop);
  await laptop.sh("orch ingress enable --internal-ca; orch cert ca >root.crt");
  expect(await release(500, 1)).toMatch(/It gives the status 500[^]*serves 500/);
  expect(await release(200, 0)).not.toContain("It answers");
});

test("a release that answers 500 goes back, and no visitor meets it", LONG, async () => {
  const failures = await failuresDuring(async () => {
    expect(await release(500, 1)).toMatch(
      /status 500 for \d+ s, and the old version gave 200[^]*serves 500/,
    );
  });
  expect(failures).toEqual([]);
});

test("a renamed service fails no visit, and one that answers 500 gets none", LONG, async () => {
  const failures = await failuresDuring(async () => {
    await release(200, 0, "", "front");
    expect(await release(500, 1, "", "web")).toContain("go on serving");
    await release(200, 0, "", "web");
  });
  expect(failures).toEqual([]);
});

function releaseApp(status: number, exit: number, proxyVersion = 1): Promise<string> {
  const file = `name: proxied
services:
  proxy:
    image: debian:13-slim
    command: [busybox, nc, -ll, -p, "80", -e, busybox, nc, app, "80"]
    init: true
    environment: { VERSION: "${proxyVersion}" }
    x-orch: { domain: proxied.example.com }
  app:
    ${serverOf(status)}`;
  return ending("cat >proxied.yaml; orch run -f proxied.yaml", exit, file);
}

test("a release that answers 500 behind the project's own proxy goes back", LONG, async () => {
  await releaseApp(200, 0);
  expect(await releaseApp(500, 1)).toMatch(
    /rolled back[^]*status 500 for \d+ s, and gave 200 before[^]*serves 500/,
  );
  const visit = `curl -fsS --cacert root.crt --connect-to ::${servers[0]?.host} https://proxied.example.com`;
  expect(await laptop.sh(visit)).toContain("page");
  expect(await releaseApp(500, 1, 2)).toMatch(/rolled back[^]*status 500 for \d+ s/);
  expect(await laptop.sh(visit)).toContain("page");
  await releaseApp(202, 0, 2);
  await laptop.sh("orch down proxied");
});

const tasks = (): Promise<string> => laptop.sh("orch ps site --quiet");

test("a task that answers 500 is out, is named and is replaced", LONG, async () => {
  await release(200, 0);
  const sick = present((await tasks()).split("\n").at(-1), "a task runs");
  await visitors.during(async () => {
    await laptop.sh(`orch exec ${sick} sh -c 'echo 500 >/www/status'`);
    await expect
      .poll(problems, SOON)
      .toContainEqual(expect.objectContaining({ code: "task-sick", task: sick }));
  }, ["page"]);
  const failures = await failuresDuring(() => expect.poll(tasks, SOON).not.toContain(sick));
  expect(failures).toEqual([]);
  await expect.poll(problems, SOON).toEqual([]);
});

test(
  "one replica with a volume goes back from a release that answers 500, without visitors",
  LONG,
  async () => {
    await laptop.sh("orch down --yes");
    await release(200, 0, "volumes: [/data]");
    expect(await release(500, 1, "volumes: [/data]")).toContain("the old version gave 200");
    expect(await visitors.visit("page")).toMatchObject({ status: 200 });
  },
);

/** The page has the status that the step has written into their volume. */
function migrated(status: number): string {
  return `name: site
services:
  migrate:
    image: debian:13-slim
    command: sh -c 'echo ${status} >/data/status'
    restart: "no"
    volumes: [data:/data]
  web:
    image: debian:13-slim
    command:
      - sh
      - -c
      - |
        ${PROGRAM.replace("echo $$STATUS >status", "ln -s /data/status status")}
    init: true
    environment: { STATUS: ${status} }
    volumes: [data:/data]
    depends_on: { migrate: { condition: service_completed_successfully } }
    x-orch: { domain: ${DOMAIN} }
volumes: { data: }`;
}

test("a step that breaks the site fails each command until its undo", LONG, async () => {
  const run = "cat >compose.yaml; orch run";
  await laptop.sh("orch down --yes");
  await ending(run, 0, migrated(200));
  expect(await ending(run, 1, migrated(500))).toMatch(
    /the old version has failed too since the step migrate[^]*orch rollback site --with-data/,
  );
  await ending("orch rollback site --with-data --yes", 0);
  expect(await visitors.visit("page")).toMatchObject({ status: 200 });
  await laptop.sh("orch exec site.web sh -c 'echo 500 >/data/status'");
  expect(await ending(run, 1, migrated(200))).toContain("It gives the status 500");
  const [{ nodeName }] = JSON.parse(await laptop.sh("orch ps site.web --json"));
  expect(await ending(`orch volume move site_data ${nodeName === "s1" ? "s2" : "s1"}`, 1)).toMatch(
    /The data is in place, but \S+ does not work/,
  );
});
