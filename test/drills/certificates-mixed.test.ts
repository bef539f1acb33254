import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { endHaproxy, proxyFolder } from "../../node/features/ingress/haproxy/process.ts";
import type { NodeProcess } from "../fixtures/node-process.ts";
import { orch } from "../fixtures/orch-process.ts";
import { Pebble } from "../fixtures/pebble.ts";
import { ProcessCluster } from "../fixtures/process-cluster.ts";
import { patient } from "../fixtures/real-cluster.ts";
import { releaseFolder } from "../fixtures/releases.ts";
import { need } from "../needs/need.ts";
import { CHECKOUT } from "../releases/surface-tour.ts";

async function command({ dataDir }: NodeProcess, ...words: readonly string[]): Promise<void> {
  const done = await orch(words, { ORCH_HOST: `unix://${join(dataDir, "orch.sock")}` });
  if (done.code !== 0) throw new Error(done.stdout + done.stderr);
}

test("managers of the release and of today share the account, and finish each other's orders", async () => {
  const pebble = await Pebble.start(3);
  onTestFinished(() => pebble.stop());
  const { places, gate } = pebble;
  const launcher = join(pebble.folder, "orch");
  const use = (build: string): void =>
    writeFileSync(launcher, `#!/bin/sh\nexec '${build}/bin/orch' "$@"\n`, { mode: 0o755 });
  use(await releaseFolder("75d1a11"));
  const options = { nodes: 3, flags: [], parent: null, places, docker: null, launcher };
  const cluster = await ProcessCluster.start(options);
  onTestFinished(async () => {
    const folders = cluster.nodes.map(({ dataDir }) => proxyFolder(dataDir));
    cluster.destroy();
    for (const folder of folders) await endHaproxy(folder, "kill");
  });
  const [old, today] = [present(cluster.nodes[0], "n1"), present(cluster.nodes[2], "n3")];
  today.signal("SIGTERM");
  expect(await today.gone(patient.timeout)).toBe(true);
  use(CHECKOUT);
  today.start("start");
  await today.ready(patient.timeout);
  const authority = ["--acme-url", Pebble.DIRECTORY, "--acme-root", pebble.rootFile];
  await command(today, "ingress", "enable", "--agree-tos", ...authority);
  const dns = ["--dns", "rfc2136", "--dns-secret", "dns"];
  need("lego");
  await expect(command(today, "ingress", "enable", ...dns)).rejects.toThrow("feature level 3");

  const lead = (node: NodeProcess): Promise<void> =>
    vi.waitFor(async () => {
      if ((await cluster.manager()) !== node) await command(node, "cluster", "transfer", node.name);
    }, patient);
  for (const [first, second] of [
    [old, today],
    [today, old],
  ] as const) {
    const [domain, place] = [`${first.name}.test`, present(places[0], "a machine")];
    const web = { image: "shop", expose: [80], deploy: { replicas: 0 }, "x-orch": { domain } };
    const before = gate.seen("chalZ").length;
    gate.slowValidation = "validates again";
    await lead(first);
    await pebble.point(domain, [place.host]);
    await first.put(first.name, { services: { web } });
    await vi.waitUntil(
      () =>
        gate
          .seen("chalZ")
          .slice(before)
          .some(({ status }) => status === 200),
      patient,
    );
    await lead(second);
    gate.slowValidation = null;
    const root = await pebble.root();
    await vi.waitFor(() => pebble.served(place, domain, root), patient);
  }
  const created = (["sign-me-up", "order-plz"] as const).map(
    (resource) => gate.seen(resource).filter(({ status }) => status === 201).length,
  );
  expect(created).toEqual([1, 2]);
  expect(pebble.issued).toBe(2);
});
