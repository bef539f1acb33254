import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFailed, onTestFinished, test, vi } from "vitest";
import type { CertificateView, DomainView } from "../../contract/ingress.ts";
import { present } from "../../lib/assert.ts";
import { newLeaf, newRoot } from "../../node/features/ingress/certificates/signing.ts";
import { endHaproxy, proxyFolder } from "../../node/features/ingress/haproxy/process.ts";
import type { Passage, Resource } from "../fixtures/acme-gate.ts";
import type { NodeProcess } from "../fixtures/node-process.ts";
import { filesUnder, openedFile } from "../fixtures/opened-files.ts";
import { orch } from "../fixtures/orch-process.ts";
import { Pebble } from "../fixtures/pebble.ts";
import { type NodePlace, ProcessCluster } from "../fixtures/process-cluster.ts";
import { patient } from "../fixtures/real-cluster.ts";

// Covers: node/features/ingress/certificates/ cli/commands/https/

/* Three machines with HAProxy get certificates from Pebble. A fourth takes their backup. */

/** A trigger that dies with its manager is repeated only after a minute. */
const RARELY = { timeout: 100_000, interval: 200 };
const EMAIL = ["--email", "ops@example.com"];

let pebble: Pebble;
let cluster: ProcessCluster;
let three: readonly NodePlace[];
const clusters: ProcessCluster[] = [];

beforeAll(async () => {
  pebble = await Pebble.start(4);
  three = pebble.places.slice(0, 3);
  cluster = await start(three);
  const authority = ["--acme-url", Pebble.DIRECTORY, "--acme-root", pebble.rootFile];
  await command(await manager(), "ingress", "enable", "--agree-tos", ...authority, ...EMAIL);
});

afterAll(async () => {
  for (const each of clusters) {
    const folders = each.nodes.map(({ dataDir }) => proxyFolder(dataDir));
    each.destroy();
    for (const folder of folders) await endHaproxy(folder, "kill");
  }
  // It is missing if this machine lacks what the drill needs.
  (pebble as Pebble | undefined)?.stop();
});

async function start(places: readonly NodePlace[]): Promise<ProcessCluster> {
  const options = { nodes: places.length, flags: [], parent: null, places, docker: null };
  const made = await ProcessCluster.start(options);
  clusters.push(made);
  return made;
}

function manager(): Promise<NodeProcess> {
  return vi.waitFor(async () => present(await cluster.manager(), "a node manages"), patient);
}

async function command({ dataDir }: NodeProcess, ...words: readonly string[]): Promise<string> {
  const done = await orch(words, { ORCH_HOST: `unix://${join(dataDir, "orch.sock")}` });
  if (done.code !== 0) throw new Error(`orch ${words.join(" ")}: ${done.stdout}${done.stderr}`);
  return done.stdout;
}

/** Runs a job with this domain and without tasks, since certificates need none. */
async function route(domain: string, addresses = three.map(({ host }) => host)): Promise<void> {
  onTestFailed(() => {
    for (const node of cluster.nodes) process.stderr.write(`${node.name}:\n${node.logEnd()}\n`);
  });
  await pebble.point(domain, addresses);
  const web = { image: "shop", expose: [80], deploy: { replicas: 0 }, "x-orch": { domain } };
  await (await manager()).put(domain.replaceAll(".", "-"), { services: { web } });
}

async function viewOf(domain: string): Promise<DomainView | undefined> {
  const views = await (await manager()).get<DomainView[]>("/v1/domains");
  return views.find((view) => view.domain === domain);
}

function problemOf(domain: string, part: string): Promise<DomainView | undefined> {
  return vi.waitFor(async () => {
    const view = await viewOf(domain);
    expect(view?.problem?.message).toContain(part);
    return view;
  }, RARELY);
}

async function renew(domain: string): Promise<void> {
  const path = `/v1/certificates/${domain}/renew`;
  const answer = await (await manager()).ask({ method: "POST", path, timeoutMs: 10_000 });
  expect(answer).toMatchObject({ status: 200 });
}

/** Waits until the machines serve one certificate that is not `old`, and returns its serial. */
async function served(domain: string, old = "", ca = "", places = three): Promise<string> {
  const root = ca || (await pebble.root());
  return vi.waitFor(async () => {
    const serials = await Promise.all(places.map((place) => pebble.served(place, domain, root)));
    expect(new Set(serials).size).toBe(1);
    expect(serials).not.toContain(old);
    return present(serials[0], "a machine serves");
  }, RARELY);
}

async function serialsOf(node: NodeProcess): Promise<readonly string[]> {
  return (await node.get<CertificateView[]>("/v1/certificates")).map(({ serial }) => serial);
}

/** The orders that Pebble has accepted. */
function placed(domain = ""): readonly Passage[] {
  return pebble.gate.seen("order-plz", domain).filter(({ status }) => status === 201);
}

const STEPS = [
  ["order-plz", "answer"],
  ["chalZ", "request"],
  ["chalZ", "answer"],
  ["finalize-order", "request"],
  ["finalize-order", "answer"],
  ["certZ", "answer"],
] as const;

/** Kills the manager while the gate holds a step. A held request reaches Pebble afterwards. */
async function killAt(
  step: Parameters<Pebble["gate"]["hold"]>,
  begin: readonly (() => Promise<void>)[],
): Promise<void> {
  const holds = begin.map(() => pebble.gate.hold(...step));
  for (const each of begin) await each();
  await vi.waitUntil(() => holds.every(({ isReached }) => isReached), patient);
  const node = await manager();
  node.signal("SIGKILL");
  expect(await node.gone(5_000)).toBe(true);
  node.start("start");
  await manager();
  for (const hold of holds) hold.release();
  await node.ready(patient.timeout);
}

test("one order gives all machines the same certificate, although the manager dies when it registers", async () => {
  await killAt(["sign-me-up", "answer"], [() => route("shop.test")]);
  const serial = await served("shop.test");
  expect((await viewOf("shop.test"))?.certificate).toMatchObject({ source: "acme", serial });
  expect(placed()).toHaveLength(1);
  expect(pebble.gate.seen("sign-me-up").filter(({ status }) => status === 201)).toHaveLength(1);
  expect(pebble.issued).toBe(1);
});

test.each(STEPS)(
  "the manager dies at %s (%s) of an order and of a renewal, and each gives one certificate",
  async (resource, moment) => {
    const [domain, before] = [`${resource.toLowerCase()}-${moment}.test`, pebble.issued];
    const [old, placedBefore] = [await served("shop.test"), placed().length];
    await killAt([resource, moment], [() => route(domain), () => renew("shop.test")]);
    await Promise.all([served(domain), served("shop.test", old)]);
    expect(pebble.issued).toBe(before + 2);
    // Only an order whose address never arrived is placed again.
    expect(placed()).toHaveLength(placedBefore + (resource === "order-plz" ? 4 : 2));
    // Pebble cannot find a serial whose first bit is set (its issue 550). orch then orders without.
    const refused = pebble.gate
      .seen("order-plz", "shop.test")
      .filter(({ status }) => status === 500);
    const renewals = /^[89a-f]/.test(old) ? refused : placed("shop.test");
    expect(renewals.at(-1)?.payload).toContain('"replaces"');
  },
);

/** Waits until the manager has looked at this resource three more times. */
async function looksAt(resource: Resource): Promise<void> {
  const before = pebble.gate.seen(resource).length;
  await vi.waitUntil(() => pebble.gate.seen(resource).length >= before + 3, patient);
}

async function transfer(): Promise<void> {
  const old = await manager();
  const next = present(
    cluster.nodes.find((node) => node !== old),
    "another node",
  );
  await command(old, "cluster", "transfer", next.name);
}

function triggers(): readonly Passage[] {
  // The status 400 is for a stale nonce.
  return pebble.gate.seen("chalZ").filter(({ status }) => status !== 400);
}

test("a slow validation is triggered once, also if the manager changes", async () => {
  const before = triggers().length;
  pebble.gate.slowValidation = "validates again";
  onTestFinished(() => void (pebble.gate.slowValidation = null));
  await route("once.test");
  await looksAt("authZ");
  await transfer();
  await looksAt("authZ");
  expect(triggers()).toHaveLength(before + 1);
  pebble.gate.slowValidation = null;
  await served("once.test");
  // No manager has tried to store the contact again.
  expect(pebble.gate.seen("my-account")).toEqual([]);
});

test("a validation that an older manager has triggered is no problem", async () => {
  const before = triggers().length;
  pebble.gate.slowValidation = "answers 409";
  onTestFinished(() => void (pebble.gate.slowValidation = null));
  // A trigger whose answer is an error leaves no note in the order, like that of release 75d1a11.
  pebble.gate.spoil("chalZ");
  await route("conflict.test");
  await vi.waitUntil(() => triggers().at(-1)?.status === 409, patient);
  await looksAt("authZ");
  expect((await viewOf("conflict.test"))?.problem).toBeNull();
  expect(triggers()).toHaveLength(before + 2);
  pebble.gate.slowValidation = null;
  await served("conflict.test");
});

test("an order survives a 404 at each of its steps, and says what it waits for", async () => {
  const before = pebble.issued;
  const resources = ["my-order", "authZ", "chalZ", "finalize-order", "certZ"] as const;
  for (const resource of resources) pebble.gate.lagging.add(resource);
  onTestFinished(() => pebble.gate.lagging.clear());
  await route("lagging.test");
  for (const resource of resources) {
    await vi.waitUntil(() => pebble.gate.seen(resource).at(-1)?.status === 404, patient);
    await problemOf("lagging.test", "does not find the order");
    pebble.gate.lagging.delete(resource);
  }
  await served("lagging.test");
  expect(placed("lagging.test")).toHaveLength(1);
  expect(pebble.issued).toBe(before + 1);
});

test("a wrong name is explained, costs no order, and gets its certificate when it is corrected", async () => {
  await route("wrong.test", []);
  await problemOf("wrong.test", "The name wrong.test does not exist in DNS");
  await pebble.point("wrong.test", [Pebble.ADDRESS]);
  await problemOf("wrong.test", `The name points to an address that is no node: ${Pebble.ADDRESS}`);
  expect(pebble.gate.seen("order-plz", "wrong.test")).toEqual([]);
  // A user can insist. The failed validation then begins a backoff of an hour.
  await renew("wrong.test");
  const view = await problemOf("wrong.test", "The authority has failed too");
  expect(Date.parse(view?.nextAttemptAt ?? "") - Date.now()).toBeGreaterThan(3_500_000);
  await pebble.point("wrong.test", [present(three[0], "a machine").host]);
  await served("wrong.test");
});

test("an authority that is down is named, the old certificate serves, and the renewal follows", async () => {
  const old = await served("shop.test");
  pebble.gate.isDown = true;
  // Only a new directory is checked.
  const enable = [await manager(), "ingress", "enable", "--agree-tos"] as const;
  await command(...enable);
  const other = command(...enable, "--acme-url", `${Pebble.DIRECTORY}2`);
  await expect(other).rejects.toThrow("cannot be used, so nothing was changed");
  await renew("shop.test");
  await problemOf("shop.test", "The authority at authority.test cannot be reached");
  expect(await served("shop.test")).toBe(old);
  // The authority comes back, and does not accept that this order replaces a certificate.
  pebble.gate.refuse({
    resource: "order-plz",
    status: 409,
    type: "alreadyReplaced",
    retryAfter: "",
  });
  pebble.gate.isDown = false;
  await served("shop.test", old);
  expect(placed("shop.test").at(-1)?.payload).not.toContain('"replaces"');
});

test("a request that hangs delays no other domain, and a limit holds for the next manager too", async () => {
  const before = pebble.issued;
  const hold = pebble.gate.hold("certZ", "answer");
  await route("slow.test");
  await vi.waitUntil(() => hold.isReached, patient);
  await route("quick.test");
  await served("quick.test");
  expect(await viewOf("slow.test")).toMatchObject({ certificate: null });
  await served("slow.test");
  expect(pebble.issued).toBe(before + 2);

  pebble.gate.refuse({ resource: "order-plz", status: 429, type: "rateLimited", retryAfter: "6" });
  await route("limited.test");
  await problemOf("limited.test", "The authority asks orch to wait: too many");
  await renew("limited.test");
  await transfer();
  await served("limited.test");
  const [refused, again] = pebble.gate.seen("order-plz", "limited.test");
  expect((again?.atMs ?? 0) - (refused?.atMs ?? 0)).toBeGreaterThanOrEqual(6_000);
});

test("a user's wildcard spares the order", async () => {
  const root = await newRoot(Date.now());
  const { key, chain } = await newLeaf(root, "*.own.test", Date.now());
  const file = join(pebble.folder, "own.pem");
  writeFileSync(file, chain + key);
  await command(await manager(), "cert", "add", file, file);
  await route("www.own.test");
  await served("www.own.test", "", root.chain);
  expect(pebble.gate.seen("order-plz", "own.test")).toEqual([]);
});

test("only a backup with a passphrase has the keys, and its restore orders nothing", async () => {
  const [node, serial] = [await manager(), await served("shop.test")];
  const [file, phrase] = [join(pebble.folder, "backup"), join(pebble.folder, "phrase")];
  writeFileSync(phrase, "correct horse battery staple\n");
  const open = await command(node, "cluster", "backup", "-", "--plain");
  expect(open).toContain("ingress:settings");
  expect(open).not.toMatch(/ingress:(domain|account|own)/);
  await command(node, "cluster", "backup", file, "--passphrase-file", phrase);
  expect(readFileSync(file, "utf8")).not.toContain("ingress:");

  const fourth = pebble.places.slice(3);
  const fresh = present((await start(fourth)).nodes[0], "a node");
  const orders = pebble.gate.seen("order-plz").length;
  await command(fresh, "cluster", "restore", file, "--passphrase-file", phrase);
  expect(await served("shop.test", "", "", fourth)).toBe(serial);
  expect(await serialsOf(fresh)).toEqual(await serialsOf(node));
  expect(pebble.gate.seen("order-plz")).toHaveLength(orders);
  fresh.signal("SIGKILL");

  const stored = clusters.flatMap(({ folder }) => filesUnder(folder));
  const having = (pattern: RegExp): readonly string[] =>
    [file, ...stored].filter((path) => pattern.test(openedFile(path).toString("latin1")));
  expect(having(/ingress:domain:shop\.test/).length).toBeGreaterThan(3);
  // The other patterns are the first in base64, at each of its three offsets.
  expect(having(/PRIVATE KEY|UFJJVkFURSBLRV|BSSVZBVEUgS0VZ|QUklWQVRFIEtFW/)).toEqual([]);
});

test("the published page gets a certificate from the authority, and returns with a backup", async () => {
  const [node, file] = [await manager(), join(pebble.folder, "with-page")];
  await pebble.point(
    "page.test",
    three.map(({ host }) => host),
  );
  expect(await command(node, "page", "publish", "page.test")).toBe("https://page.test\n");
  await served("page.test");
  await command(node, "cluster", "backup", file, "--plain");
  await command(node, "page", "unpublish");
  await command(node, "cluster", "restore", file);
  await served("page.test");
  expect(placed("page.test")).toHaveLength(1);
  await command(node, "page", "unpublish");
});

test("an account that the authority has forgotten is made anew, and a certificate is renewed in time", async () => {
  await pebble.restart(12);
  await route("brief.test");
  const first = await served("brief.test");
  await served("brief.test", first);
  expect(placed("brief.test")[1]?.payload).toContain('"replaces"');
  const advice = pebble.gate.passages.findLast(({ resource }) => resource.startsWith("draft-"));
  expect(advice).toMatchObject({ status: 200 });
});

test("a change to the internal authority, or of its root, replaces the certificates", async () => {
  const node = await manager();
  await command(node, "ingress", "enable", "--internal-ca");
  const root = await command(node, "cert", "ca");
  const first = await served("shop.test", "", root);
  await command(node, "secret", "rm", "ingress:authority:internal");
  await served("shop.test", first, await command(node, "cert", "ca"));
  expect((await viewOf("www.own.test"))?.certificate).toMatchObject({ source: "own" });
});
