import { expect, test } from "vitest";
import type { FailoverView, IngressView, ProxyView } from "../contract/ingress.ts";
import type { IngressSettings } from "../state/ingress/routes.ts";
import { findingsOf, type Found, ingressFindings } from "./what-if.ts";

const SETTINGS: IngressSettings = {
  isEnabled: true,
  constraints: [],
  httpPort: 80,
  httpsPort: 443,
  loadBalancers: [],
  authority: { kind: "internal" },
};
const HELD: FailoverView = {
  address: "192.0.2.9",
  hook: null,
  state: "serving",
  holder: "a",
  problem: null,
  failedJob: null,
};
const HOOKED: FailoverView = {
  ...HELD,
  address: null,
  holder: null,
  hook: { job: "j", service: "s" },
};

function proxy(name: string, changes: Partial<ProxyView> = {}): ProxyView {
  return { node: name, name, state: "serving", version: "3", problem: null, ...changes };
}

/** The codes if `node` dies, each with the command that prevents it. */
function ifLost(
  node: string,
  changes: Partial<IngressView>,
  ...others: Found[]
): readonly string[] {
  const ingress = { settings: SETTINGS, proxies: [proxy("a"), proxy("b")], ...changes };
  const loss = { node, name: node, findings: findingsOf(others), continuing: [] };
  return ingressFindings(ingress, loss).map(({ code, prevention }) =>
    [code, ...(prevention?.arguments ?? [])].join(" "),
  );
}

test("the only proxy is a finding, and the advice fits the reason why it is alone", () => {
  const constraints = [{ attribute: "node.labels.edge", operator: "==", value: "yes" }] as const;
  const chosen = {
    settings: { ...SETTINGS, constraints },
    proxies: [proxy("a"), proxy("b", { state: "off" })],
  };
  expect(ifLost("a", chosen)).toEqual(["ingress-lost node label b edge=yes"]);
  expect(ifLost("b", chosen)).toEqual([]);
  expect(ifLost("a", { proxies: [proxy("a")] })).toEqual(["ingress-lost node add MACHINE"]);
  const problem = { message: "", hint: "", remedy: ["ingress", "enable", "--install"] };
  expect(ifLost("a", { proxies: [proxy("a"), proxy("b", { state: "failing", problem })] })).toEqual(
    ["ingress-lost ingress enable --install"],
  );
});

test("visitors need a load balancer, a floating address or a hook to find another proxy", () => {
  expect(ifLost("a", {})).toEqual(["address-lost ingress enable --address IP"]);
  expect(ifLost("a", { settings: { ...SETTINGS, loadBalancers: ["10.0.0.0/8"] } })).toEqual([]);
  const proxies = [proxy("a"), proxy("b", { floating: { state: "ready", problem: null } })];
  expect(ifLost("a", { failover: HELD, proxies })).toEqual([]);
  expect(ifLost("a", { failover: HOOKED })).toEqual([]);
});

test("the holder of an address is a finding if no other proxy can take it", () => {
  const proxies = [proxy("a"), proxy("b", { floating: { state: "elsewhere", problem: null } })];
  expect(ifLost("a", { failover: HELD, proxies })).toEqual(["ingress-lost"]);
  expect(ifLost("b", { failover: HELD, proxies })).toEqual([]);
});

test("a hook does not help if it fails, or without a quorum", () => {
  const problem = { code: "hook-failed", message: "", hint: "" } as const;
  expect(ifLost("a", { failover: { ...HOOKED, problem } })).toEqual(["address-lost"]);
  expect(ifLost("a", { failover: HOOKED }, { code: "quorum-lost", cause: "" })).toEqual([
    "address-lost",
  ]);
});
