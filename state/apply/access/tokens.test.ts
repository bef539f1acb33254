import * as fc from "fast-check";
import { expect, test } from "vitest";
import { jobPut, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { tokenCreate, withToken } from "../../../test/fixtures/tokens.ts";
import { backupLines } from "../../snapshot/backup.ts";
import { SnapshotDecoder, snapshotChunks } from "../../snapshot/snapshot.ts";
import { fitsPattern, MAX_TOKENS } from "../../tokens.ts";
import { FEATURE_LEVEL } from "../../feature-level.ts";

const DONE = { kind: "done", changed: true };
const SHOP = jobPut("shop", serviceSpec("web"));

function founded(): TestCluster {
  const cluster = new TestCluster();
  cluster.apply({
    kind: "cluster-init",
    clusterId: "c",
    joinSecret: "s",
    featureLevel: FEATURE_LEVEL,
  });
  return cluster;
}

function refusal(code: string, details = {}): object {
  return { kind: "refused", fault: { code, details } };
}

test("a token writes until it is revoked or expires, and an unknown one never does", () => {
  const cluster = founded();
  cluster.apply(tokenCreate("short", { lifetimeMs: 5_000 }));
  cluster.apply(tokenCreate("ops"));
  const put = (name: string) => cluster.apply(SHOP, null, withToken(name));
  cluster.now += 4_999;
  expect([put("short").kind, put("ops").kind]).toEqual(["done", "done"]);
  cluster.now += 1;
  expect(cluster.apply({ kind: "token-revoke", name: "ops" })).toMatchObject(DONE);
  expect(["short", "ops", "other"].map(put)).toMatchObject(
    ["expired", "revoked", "unknown"].map((reason) => refusal("unauthorized", { reason })),
  );
  expect(cluster.apply({ kind: "token-revoke", name: "ops" })).toMatchObject({ changed: false });
  expect(cluster.apply({ kind: "token-revoke", name: "op" })).toMatchObject(refusal("not-found"));
});

test("a token expires by the date, also if the cluster clock has not moved", () => {
  const cluster = founded();
  cluster.apply(tokenCreate("ops", { lifetimeMs: 5_000 }));
  const entry = { command: SHOP, timeMs: cluster.now, key: null, since: null };
  const { outcome } = cluster.state.apply(9, { ...entry, dateOffsetMs: 5e3, ...withToken("ops") });
  expect(outcome).toMatchObject(refusal("unauthorized", { reason: "expired" }));
});

test("view changes nothing, and only admin makes tokens", () => {
  const cluster = founded();
  cluster.apply(tokenCreate("eye", { role: "view" }));
  cluster.apply(tokenCreate("ci", { role: "deploy", jobs: ["*"] }));
  cluster.apply(tokenCreate("ops"));
  expect(cluster.apply(SHOP, null, withToken("eye"))).toMatchObject(refusal("forbidden"));
  expect(cluster.state.jobs.size).toBe(0);
  const create = (name: string) => cluster.apply(tokenCreate("new"), null, withToken(name));
  const forbidden = refusal("forbidden");
  expect(["eye", "ci", "ops"].map(create)).toMatchObject([forbidden, forbidden, DONE]);
  expect(cluster.state.tokens.get(withToken("new").token)?.createdBy).toBe("token ops");
});

test("a repeated create changes nothing, a name is free after revoking, and a secret never", () => {
  const cluster = founded();
  const second = tokenCreate("ops", { digest: "a".repeat(64) });
  expect(cluster.apply(tokenCreate("ops"))).toMatchObject(DONE);
  expect(cluster.apply(tokenCreate("ops"))).toMatchObject({ kind: "done", changed: false });
  expect(cluster.apply(second)).toMatchObject(refusal("conflict"));
  cluster.apply({ kind: "token-revoke", name: "ops" });
  expect(cluster.apply(tokenCreate("ops"))).toMatchObject(refusal("conflict"));
  expect(cluster.apply(second)).toMatchObject(DONE);
});

test.each([
  { role: "deploy" },
  { role: "admin", jobs: ["shop"] },
  { role: "view", grants: ["privileged"] },
] as const)("rights that contradict their role are refused: %j", (rights) => {
  expect(founded().apply(tokenCreate("x", rights))).toMatchObject(refusal("invalid"));
});

test("at the limit, only a token that is no longer valid makes room", () => {
  const cluster = founded();
  for (let n = 0; n < MAX_TOKENS; n++) cluster.apply(tokenCreate(`t${n}`));
  expect(cluster.apply(tokenCreate("more"))).toMatchObject(refusal("too-large"));
  cluster.apply({ kind: "token-revoke", name: "t7" });
  expect(cluster.apply(tokenCreate("more"))).toMatchObject(DONE);
  expect(cluster.state.tokens.size).toBe(MAX_TOKENS);
  expect(cluster.state.tokens.has(withToken("t7").token)).toBe(false);
});

test("events and the history name the author, whatever the client claims", () => {
  const cluster = founded();
  cluster.apply(tokenCreate("ops"));
  cluster.apply({ ...SHOP, stamp: { sender: "somebody" } }, null, withToken("ops"));
  cluster.apply(jobPut("shop", serviceSpec("api")), null, { adminOn: "a" });
  cluster.apply(jobPut("shop", serviceSpec("db")));
  const authors = ["token ops", "admin on a", undefined];
  expect(cluster.state.versionsOf("shop").map(({ by }) => by)).toEqual(authors);
  expect(cluster.events.filter(({ type }) => type === "job").map(({ by }) => by)).toEqual(authors);
});

test("snapshots keep tokens, and backups do not", () => {
  const cluster = founded();
  cluster.apply(tokenCreate("ops"));
  const decoder = new SnapshotDecoder();
  for (const chunk of snapshotChunks(cluster.state.freeze())) decoder.add(chunk);
  expect([...decoder.finish().tokens.values()]).toMatchObject([{ name: "ops" }]);
  const lines = backupLines(cluster.state.freeze(), { index: 2, time: "", orchVersion: "" }, null);
  expect([...lines].join()).not.toContain(withToken("ops").token);
});

function word(...letters: string[]): fc.Arbitrary<string> {
  return fc.string({ unit: fc.constantFrom(...letters), maxLength: 6 });
}

test("a pattern fits the same names as its regular expression", async () => {
  await fc.assert(
    fc.property(word("a", "b", "*"), word("a", "b"), (pattern, name) => {
      const expected = new RegExp(`^${pattern.replaceAll("*", ".*")}$`).test(name);
      expect(fitsPattern(pattern, name)).toBe(expected);
    }),
    { numRuns: 3_000 },
  );
});

test("a new CA revokes all tokens, but one that is refused does not", () => {
  const cluster = founded();
  const put = { kind: "secret-put", name: "api:ca", data: "A".repeat(80) } as const;
  cluster.apply({ ...put, ifVersion: 0 });
  cluster.apply(tokenCreate("ops"));
  const other = { ...put, data: "B".repeat(80) };
  expect(cluster.apply({ ...other, ifVersion: 0 }).kind).toBe("refused");
  expect(cluster.apply({ ...other, ifVersion: null }, null, withToken("ops"))).toMatchObject(DONE);
  const revoked = refusal("unauthorized", { reason: "revoked" });
  expect(cluster.apply(SHOP, null, withToken("ops"))).toMatchObject(revoked);
});

test("a token of any role ends its own logins, and those of no other token", () => {
  const cluster = founded();
  for (const name of ["eye", "ear"]) cluster.apply(tokenCreate(name, { role: "view" }));
  const { token: id } = withToken("eye");
  const logOut = (by: string, login: string) =>
    cluster.apply({ kind: "token-logout", id, login }, null, withToken(by));
  expect([logOut("eye", "a"), logOut("ear", "b")]).toMatchObject([DONE, refusal("forbidden")]);
  expect(logOut("eye", "a")).toMatchObject({ changed: false });
  expect(cluster.state.tokens.get(id)?.endedLogins).toEqual(["a"]);
});
