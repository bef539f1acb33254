import { expect, test } from "vitest";
import type { DomainView, IngressView } from "../../../contract/ingress.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import {
  certificateView,
  domainView,
  ingressView,
  nodeView,
} from "../../../test/fixtures/views.ts";
import { judgeIngress } from "../../host/doctor/ingress.ts";
import { clusterMetricsText } from "../metrics/text.ts";
import { surveyIngress } from "./survey.ts";

const TAKEN = { message: "Port 80 is taken", hint: "End that program." };
const DNS = { message: "The name does not exist", hint: "Add a record." };
const NEVER_ENABLED: IngressView = { settings: null, proxies: [] };

async function answer<Body>(body: Body | OrchError): Promise<Body> {
  if (body instanceof OrchError) throw body;
  return body;
}

/** What the doctor and the metrics make of these answers. */
async function told(status: IngressView | OrchError, domains: readonly DomainView[] | OrchError) {
  const ingress = { status: () => answer(status), domains: () => answer(domains) };
  const survey = await surveyIngress(ingress, 1_000);
  const text = clusterMetricsText([], [nodeView({ id: "id3", status: "down" })], survey);
  return {
    findings: judgeIngress(survey).map((each) => `${each.node}: ${each.message}. ${each.hint}`),
    series: text.match(/^orch_(?!node).*/gm),
  };
}

test("each proxy has its own counts of a route, and its buckets add up", () => {
  const survey = { proxies: [], routes: [domainView({ domain: "a.test" })], fault: null };
  const row = {
    route: "a.test",
    requests: 6,
    errors: 2,
    buckets: [1, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 3],
  };
  const counts = new Map([["id3", [row, { ...row, route: "removed.test" }]]]);
  const text = clusterMetricsText([], [nodeView({ id: "id3" })], survey, [], undefined, counts);
  const values = (name: string): string =>
    Array.from(
      text.matchAll(new RegExp(`^orch_route_${name}{.*node="id3".*} (\\d+)$`, "gm")),
      ([, value]) => value,
    ).join(" ");
  expect(["requests_total", "errors_total", "latency_seconds_bucket"].map(values)).toEqual([
    "6",
    "2",
    "1 1 3 3 3 3 3 3 3 3 3 6",
  ]);
});

test("a cluster without an ingress notices nothing", async () => {
  const nothing = { findings: [], series: ["orch_ingress_known{} 1"] };
  expect(await told(NEVER_ENABLED, [domainView({ state: "stopped" })])).toEqual(nothing);
});

test("failing proxies are named, and domains with one cause share a finding", async () => {
  const status = ingressView(
    { problem: { message: "The node is drained", hint: "" } },
    { state: "failing", problem: TAKEN },
    { state: "off" },
    { state: "unknown", problem: { message: "The node does not answer", hint: "" } },
  );
  const failing = { state: "failing", problem: DNS, certificate: null } as const;
  const certificate = certificateView({ name: "*.test", source: "own", renewsAt: null });
  const { findings, series } = await told(status, [
    domainView({ domain: "a.test", ...failing }),
    domainView({ domain: "b.test", path: "/api", ...failing }),
    domainView({ domain: "c.test", certificate }),
    domainView({ domain: "d.test", certificate }),
    domainView({ domain: "e.org" }),
  ]);
  expect(findings).toEqual([
    "n1: Port 80 is taken. End that program.",
    ": a.test and b.test/api: The name does not exist. Add a record.",
  ]);
  expect(series?.map((line) => line.replace(',job_name="hello",service="web"', ""))).toEqual([
    "orch_ingress_known{} 1",
    'orch_route_served{domain="a.test",path="/"} 0',
    'orch_route_served{domain="b.test",path="/api"} 0',
    'orch_route_served{domain="c.test",path="/"} 1',
    'orch_route_served{domain="d.test",path="/"} 1',
    'orch_route_served{domain="e.org",path="/"} 1',
    'orch_certificate_expiry_timestamp_seconds{certificate="*.test",source="own"} 1775044800',
    'orch_certificate_expiry_timestamp_seconds{certificate="e.org",source="acme"} 1775044800',
    'orch_certificate_renewal_timestamp_seconds{certificate="e.org",source="acme"} 1772452800',
    'orch_proxy_serving{node="id0",node_name="n0"} 1',
    'orch_proxy_serving{node="id1",node_name="n1"} 0',
  ]);
});

test("the published page is checked like a route, and its certificate has metrics", async () => {
  const { domain, url, state, certificate, nextAttemptAt } = domainView({ domain: "orch.test" });
  const page = { domain, url, state, certificate, nextAttemptAt, problem: DNS };
  const { findings, series } = await told({ ...ingressView({}), page }, []);
  expect(findings).toEqual([": orch.test: The name does not exist. Add a record."]);
  expect(series?.join()).toContain("orch_certificate_expiry_timestamp_seconds");
});

test("an answer that fails is reported, and the other one stays", async () => {
  expect(
    await told(ingressView({}), new OrchError(fault("key-missing", "No key", "Wait."))),
  ).toEqual({
    findings: [": The ingress could not be checked: No key. Wait."],
    series: ["orch_ingress_known{} 0", 'orch_proxy_serving{node="id0",node_name="n0"} 1'],
  });
});
