import { expect, test } from "vitest";
import { API_CA_SECRET, INGRESS_PAGE } from "../../../state/names.ts";
import { clusterOf } from "../../../test/fixtures/node-names.ts";
import { SEALED } from "../../../test/fixtures/secrets.ts";
import { certifiedDomains, pageOffer } from "./page-offer.ts";

const data = Buffer.from('{"domain":"orch.test"}').toString("base64url");
const PUBLISH = { kind: "config-put", name: INGRESS_PAGE, data, ifVersion: null } as const;

test("the page needs a certificate, and the key of its logins depends on the cluster's secret", () => {
  const cluster = clusterOf("n");
  const keyWith = (secret: string): string | undefined =>
    pageOffer(cluster.state, { open: () => Buffer.from(secret) })?.key;
  expect([keyWith("a"), certifiedDomains(cluster.state)]).toEqual([undefined, []]);
  cluster.apply({ kind: "secret-put", name: API_CA_SECRET, data: SEALED.data, ifVersion: null });
  cluster.apply(PUBLISH);
  expect(certifiedDomains(cluster.state)).toEqual(["orch.test"]);
  expect(keyWith("a")).toBe(keyWith("a"));
  expect(keyWith("a")).not.toBe(keyWith("b"));
});
