import { expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { PASSWORD } from "../../../../test/fixtures/guards.ts";
import { type GuardOffer, guardOffer } from "./offer.ts";

const PLAIN = Buffer.from("jörg:süß€\r\nzoë:é\n");
/** Two editors have written to this file. */
const MIXED = Buffer.concat([Buffer.from("jörg:süß\x80\r\n", "latin1"), Buffer.from("zoë:é\n")]);

type Origin = "release 0.4.0" | "a backup" | "this release";

function offerOf(bytes: Buffer, origin: Origin): GuardOffer | undefined {
  const cluster = new TestCluster(4);
  const secret = { name: PASSWORD.name, data: bytes.toString("base64url") };
  if (origin === "release 0.4.0") cluster.apply({ kind: "secret-put", ...secret, ifVersion: null });
  cluster.apply({ kind: "feature-level", level: 5 });
  if (origin === "a backup") cluster.apply({ kind: "secret-restore", ...secret, version: 1 });
  if (origin === "this release") cluster.apply({ kind: "secret-put", ...secret, ifVersion: null });
  const routes = [{ domain: "a.test", path: "/", port: 80, password: PASSWORD }];
  cluster.put("shop", serviceSpec("web", { routes }));
  return guardOffer(cluster.state, (_key, data) => Buffer.from(data, "base64url"));
}

test.each<Origin>(["release 0.4.0", "a backup"])("logins of %s let the same users in", (origin) => {
  const wanted = offerOf(PLAIN, "this release");
  expect(wanted?.guards.secrets[0]?.digests).toHaveLength(2);
  const marked = `\uFEFF${PLAIN.toString()}`;
  for (const bytes of [MIXED, Buffer.from(marked), Buffer.from(marked, "utf16le")])
    expect(offerOf(bytes, origin)).toEqual(wanted);
});

test("new logins are not guessed, even if they were set before a route named them", () => {
  expect(offerOf(MIXED, "this release")).toMatchObject({
    guards: { secrets: [] },
    unusable: [[expect.any(String), { message: "has bytes that are not text in UTF-8 in line 1" }]],
  });
  const commented = Buffer.concat([Buffer.from("# Größe\n", "latin1"), PLAIN]);
  expect(offerOf(commented, "this release")).toEqual(offerOf(PLAIN, "this release"));
});
