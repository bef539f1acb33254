import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { endHaproxy, proxyFolder } from "../../node/features/ingress/haproxy/process.ts";
import type { Resource } from "../fixtures/acme-gate.ts";
import type { NodeProcess } from "../fixtures/node-process.ts";
import { orch } from "../fixtures/orch-process.ts";
import { Pebble } from "../fixtures/pebble.ts";
import { ProcessCluster } from "../fixtures/process-cluster.ts";
import { patient } from "../fixtures/real-cluster.ts";
import { releaseFolder } from "../fixtures/releases.ts";
import { CHECKOUT } from "../needs/checkout.ts";
import { lastRelease } from "../releases/recorded.ts";

// Covers: node/features/ingress/certificates/

async function command({ dataDir }: NodeProcess, ...words: readonly string[]): Promise<void> {
  const done = await orch(words, { ORCH_HOST: `unix://${join(dataDir, "orch.sock")}` });
  if (done.code !== 0) throw new Error(done.stdout + done.stderr);
}

function created({ gate }: Pebble, resource: Resource, part = ""): number {
  return gate.seen(resource, part).filter(({ status }) => status === 201).length;
}

/** Makes a node the manager, and returns its term. */
function lead(cluster: ProcessCluster, node: NodeProcess): Promise<number> {
  return vi.waitFor(async () => {
    if ((await cluster.manager()) !== node) await command(node, "cluster", "transfer", node.name);
    const view = await node.raft(patient.timeout);
    if (view?.role !== "leader") throw new Error(`${node.name} does not lead`);
    return view.term;
  }, patient);
}

/**
 * Has one manager begin an order, and another finish it. Returns false if either has lost its
 * leadership early.
 */
async function handOver(
  cluster: ProcessCluster,
  pebble: Pebble,
  [first, second]: readonly [NodeProcess, NodeProcess],
  domain: string,
): Promise<boolean> {
  const [{ gate }, place] = [pebble, present(pebble.places[0], "a machine")];
  const web = { image: "shop", expose: [80], deploy: { replicas: 0 }, "x-orch": { domain } };
  const triggers = (): number => gate.seen("chalZ").filter(({ status }) => status === 200).length;
  const before = triggers();
  gate.slowValidation = "validates again";
  const term = await lead(cluster, first);
  await pebble.point(domain, [place.host]);
  await vi.waitFor(() => first.put(first.name, { services: { web } }), patient);
  await vi.waitUntil(() => triggers() > before, patient);
  const termAtTrigger = (await first.raft(patient.timeout))?.term;
  const orders = created(pebble, "order-plz");
  const nextTerm = await lead(cluster, second);
  gate.slowValidation = null;
  const root = await pebble.root();
  await vi.waitFor(() => pebble.served(place, domain, root), patient);
  expect(created(pebble, "order-plz"), "a stored order is never placed again").toBe(orders);
  return termAtTrigger === term && (await second.raft(patient.timeout))?.term === nextTerm;
}

test("managers of the release and of today share the account, and finish each other's orders", async () => {
  const pebble = await Pebble.start(3);
  onTestFinished(() => pebble.stop());
  const { places } = pebble;
  const launcher = join(pebble.folder, "orch");
  const use = (build: string): void =>
    writeFileSync(launcher, `#!/bin/sh\nexec '${build}/bin/orch' "$@"\n`, { mode: 0o755 });
  use(await releaseFolder(lastRelease()));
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

  let domains = 0;
  for (const managers of [
    [old, today],
    [today, old],
  ] as const) {
    // A manager loads its ACME client for the first order. On a busy machine that can take so long
    // that another one is elected, who cannot know of an order that is not yet stored.
    let wasUndisturbed = false;
    while (!wasUndisturbed) {
      expect(domains, "elections have disturbed most orders").toBeLessThan(6);
      wasUndisturbed = await handOver(cluster, pebble, managers, `shop${++domains}.test`);
    }
    expect(created(pebble, "order-plz", `shop${domains}.test`)).toBe(1);
  }
  expect(created(pebble, "sign-me-up")).toBe(1);
  expect(pebble.issued).toBe(domains);
});
