import { expect, test } from "vitest";
import type { Condition } from "../../contract/conditions.ts";
import { present } from "../../lib/assert.ts";
import { importHookImage } from "../fixtures/provider.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { DOMAIN, isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: node/core/ingress/ conditions/sick-tasks node/features/ingress/health/
// Covers: node/features/ingress/pools node/features/ingress/probes/ scheduler/maintenance/sick
// Covers: scheduler/rollout/answers state/ingress/answers state/schemas/ingress/answers

/* A site without a health check gets bad releases and sick tasks. The tests run in order. */

const { lab } = await testShop();
const { laptop, servers } = lab;
const visitors = new Visitors(laptop, servers);
const LONG = { timeout: 500_000 };
const SOON = { timeout: 240_000, interval: 1_000 };
const PROGRAM = `mkdir -p /www/cgi-bin; cd /www; echo $$STATUS >status
        printf '#!/bin/sh\\necho "HTTP/1.1 $$(cat /www/status) X"; echo; echo page\\n' >cgi-bin/index.cgi
        chmod +x cgi-bin/index.cgi; echo serves $$STATUS; exec busybox httpd -f -p 80`;

/** Returns what `orch run` prints, which must end with this exit code. */
async function release(
  status: number,
  exit: number,
  keys = "deploy: { replicas: 3 }",
): Promise<string> {
  const file = `name: site
services:
  web:
    image: debian:13-slim
    command:
      - sh
      - -c
      - |
        ${PROGRAM}
    init: true
    environment: { STATUS: ${status} }
    ${keys}
    x-orch: { domain: ${DOMAIN} }`;
  const { code, stdout } = await laptop.attempt("exec 2>&1; cat >compose.yaml; orch run", file);
  process.stdout.write(`$ orch run\n${stdout}[exit ${code}]\n`);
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

test("a first deployment that answers 500 says so, and its mend passes", LONG, async () => {
  await importHookImage(laptop);
  await laptop.sh("orch ingress enable --internal-ca; orch cert ca >root.crt");
  expect(await release(500, 0)).toContain("It answers with the status 500");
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
