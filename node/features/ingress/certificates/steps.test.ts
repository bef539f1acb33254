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
  const rows = new Map<string, unknown>([[ACCOUNT.name, { key: newKey() }]]);
  let version = 0;
  const records = {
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
  const work = { domain: "a.test", stored: null, notes: {}, settings, dns: null };
  const lego = { publish: () => Promise.reject(new Error("The order needs no DNS")) };
  await new Steps(records, lego, () => {}).take("order", {
    ...work,
    nodeAddresses: () => new Set(),
  });
  expect(posts.mock.calls.filter(([, url]) => url === data.newOrder)).toHaveLength(sent);
  expect(records.get(DOMAIN)?.value.attempts?.orderedAtMs ?? []).toHaveLength(counted);
});
