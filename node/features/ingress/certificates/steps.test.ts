import { expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../../../lib/assert.ts";
import { ingressView } from "../../../../test/fixtures/views.ts";
import type { RecordKind } from "../records.ts";
import { ACCOUNT, DOMAIN } from "./kinds.ts";
import { newKey } from "./pem.ts";
import { Steps } from "./steps.ts";
import { Transport } from "./transport.ts";

const URL = "https://localhost/";
const authority = { kind: "acme", url: URL, email: null, root: null } as const;
const settings = { ...present(ingressView().settings, "it is enabled"), authority };

/** Holds one record of each kind, and fails after so many writes. */
function recordsWith(writes: number): ConstructorParameters<typeof Steps>[0] {
  const rows = new Map<string, unknown>([[ACCOUNT.name, { key: newKey() }]]);
  let version = 0;
  return {
    settings: () => settings,
    all: () => new Map(),
    get: <Value>({ name, schema }: RecordKind<Value>) =>
      rows.has(name) ? { value: schema.parse(rows.get(name)), version } : null,
    put: async ({ name }: { name: string }, _: string, value: unknown) => {
      if (version === writes) throw new Error("The disk is full");
      version += 1;
      rows.set(name, value);
    },
  };
}

test.each([
  { writes: 0, status: 201, sent: 0, counted: 0 },
  { writes: 1, status: 201, sent: 1, counted: 1 },
  { writes: 2, status: 201, sent: 1, counted: 1 },
  { writes: 2, status: 500, sent: 1, counted: 0 },
])("an order counts before it is sent: %j", async ({ writes, status, sent, counted }) => {
  const data = { newNonce: URL, newAccount: `${URL}account`, newOrder: `${URL}order` };
  const answer = { status: 201, headers: { location: URL, "replay-nonce": "1" }, data };
  const posts = vi
    .spyOn(Transport.prototype, "send")
    .mockImplementation(async (_, url) => (url === data.newOrder ? { ...answer, status } : answer));
  onTestFinished(() => void vi.restoreAllMocks());
  const records = recordsWith(writes);
  const work = { domain: "a.test", stored: null, notes: {}, settings, dns: null };
  const lego = { publish: () => Promise.reject(new Error("The order needs no DNS")) };
  await new Steps(records, lego, () => {}).take("order", {
    ...work,
    nodeAddresses: () => new Set(),
  });
  expect(posts.mock.calls.filter(([, url]) => url === data.newOrder)).toHaveLength(sent);
  expect(records.get(DOMAIN, "a.test")?.value.attempts?.orderedAtMs ?? []).toHaveLength(counted);
});

test("a second failure of lego with the same settings gives up the token", async () => {
  const [newOrder, authorization] = [`${URL}order`, `${URL}authorization`];
  // One body has the fields of all the authority's resources.
  const data = {
    newNonce: URL,
    newAccount: URL,
    newOrder,
    status: "pending",
    authorizations: [authorization],
    finalize: URL,
    challenges: [{ type: "dns-01", url: URL, token: "t", status: "pending" }],
  };
  const answer = { status: 201, headers: { location: URL, "replay-nonce": "1" }, data };
  const posts = vi.spyOn(Transport.prototype, "send").mockResolvedValue(answer);
  onTestFinished(() => void vi.restoreAllMocks());
  const payload = Buffer.from('{"status":"deactivated"}').toString("base64url");
  const dns = { provider: "desec", secret: "dns", resolvers: [], zones: [] };
  const records = recordsWith(Infinity);
  const lego = { publish: () => Promise.reject(new Error("The record exists")) };
  const steps = new Steps(records, lego, () => {});
  const stored = () => records.get(DOMAIN, "a.test");
  const fail = async (version: string): Promise<unknown> => {
    const work = { domain: "a.test", notes: {}, dns: version, nodeAddresses: () => new Set("") };
    const all = { ...work, settings: { ...settings, authority: { ...authority, dns } } };
    do await steps.take("continue", { ...all, stored: stored() });
    while (stored()?.value.attempts?.order);
    const { refusedAtMs, failure } = present(stored()?.value.attempts, "it has ordered");
    expect(failure?.isUnpublished).toBe(true);
    const givenUp = posts.mock.calls.filter(
      ([, url, body]) => url === authorization && JSON.stringify(body).includes(payload),
    );
    return [givenUp.length, refusedAtMs.length];
  };
  expect(await fail("1")).toEqual([0, 0]);
  expect(await fail("1")).toEqual([1, 1]);
  expect(await fail("2")).toEqual([1, 1]);
});
