import { expect, test } from "vitest";
import { firewallNotices } from "../../../../conditions/changed-defaults/ports.ts";
import { lostPorts, portConditions } from "../../../../conditions/ports.ts";
import { present } from "../../../../lib/assert.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { exposuresOf } from "../../../../state/ports/exposure.ts";
import { isKept } from "../../../../state/ports/kept-ports.ts";
import type { PortSpec, ServiceSpec } from "../../../../state/spec.ts";
import { idOf, jobPut, serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { FirewallCluster, NO_FIREWALL, ufw } from "../../../../test/fixtures/firewall-cluster.ts";
import { ENABLE_INGRESS } from "../../../../test/fixtures/ingress.ts";
import { tcpPort } from "../../../../test/fixtures/overlay-shop.ts";
import { ClusterRows } from "../../overlay/cluster-rows.ts";
import { filteredExposures, listPorts, portWarnings } from "./ports.ts";

function web(...ports: readonly PortSpec[]): ServiceSpec {
  return serviceSpec("web", {
    ports,
    constraints: [{ attribute: "node.name", operator: "==", value: "a" }],
  });
}

const PORTS = [tcpPort(8080), { ...tcpPort(8081), mode: "host" } as const];

class Site extends FirewallCluster {
  readonly #rows = new ClusterRows();

  get job(): Job {
    return present(this.state.jobs.get("j"), "the job exists");
  }

  run(...ports: readonly PortSpec[]): void {
    this.put("j", web(...ports));
    this.settle();
  }

  get shown(): string {
    const rows = listPorts(this.state).filter(({ owner }) => owner === "j.web");
    return rows.map(({ node, ports, access }) => `${node} ${ports} ${access}`).join(", ");
  }

  get conditions(): ReturnType<typeof portConditions> {
    return portConditions(filteredExposures(this.state, [this.job]));
  }

  /** The ports that the rows make `a` filter. One object follows the state, as on a manager. */
  filtered(rows = this.#rows): readonly number[] {
    if (rows === this.#rows) rows.note(this.events.splice(0));
    rows.refresh(this.state);
    const { ports = [], filtering } = rows.directory.services.get("j.web") ?? {};
    return [
      ...ports.filter((port) => filtering && !isKept(filtering.except, idOf("a"), port)),
      ...rows.directory.endpointsOn(idOf("a")).flatMap((row) => row.filteredPorts ?? []),
      ...(rows.directory.peers.get(idOf("a"))?.filteredPorts ?? []),
    ].map(({ host }) => host);
  }
}

test("a closed port is listed, is a problem, and gets its command in a deployment", () => {
  const site = new Site();
  site.tell("ab", { firewall: ufw() });
  site.run(...PORTS, { ...tcpPort(8082), address: "127.0.0.1" });
  expect(site.filtered()).toEqual([8080, 8081]);
  expect(site.shown).toBe(
    "a 8080/tcp closed, a 8081/tcp closed, b 8080/tcp closed, c 8080/tcp unknown",
  );
  const cause = expect.stringContaining("On b, run `ufw allow 8080/tcp` as root.");
  expect(site.conditions).toMatchObject([{ code: "port-closed", severity: "warning", cause }]);
  expect(portWarnings(site.state, "j")).toMatchObject([
    { path: "services.web.ports", hint: cause },
  ]);
  expect(listPorts(site.state)).toContainEqual(
    expect.objectContaining({ node: "b", owner: "tunnel", ports: "7400/udp", access: "open" }),
  );
  site.tell("ab", { firewall: ufw("limited") });
  expect(site.conditions).toEqual([]);
  expect(portWarnings(site.state, "j")).toMatchObject([
    { message: expect.stringContaining("some") },
  ]);
  site.tell("b", { firewall: { ...ufw(), isObeyed: false } });
  expect(site.conditions).toMatchObject([{ code: "port-unfiltered", severity: "warning" }]);
});

test("a range of ports needs one command", () => {
  const site = new Site();
  site.tell("a", { firewall: ufw() });
  site.run(...[0, 1, 2, 3, 4].map((n) => tcpPort(5000 + n)));
  expect(site.conditions[0]?.cause).toContain("`ufw allow 5000:5004/tcp`");
});

test("the loss of a node matters if only its firewall admits a port", () => {
  const site = new Site();
  site.run(tcpPort(8080));
  const withoutA = (): ReturnType<typeof lostPorts> => {
    const all = exposuresOf(site.state, site.job, [...site.state.nodes.values()]);
    return lostPorts(all.slice(0, 1), all.slice(1));
  };
  site.tell("b", { firewall: ufw() });
  expect(withoutA()).toEqual([]);
  site.tell("c", { firewall: ufw() });
  expect(withoutA()).toMatchObject([{ code: "port-closed", services: ["j.web"] }]);
  site.tell("bc", { firewall: ufw("limited") });
  expect(withoutA()).toEqual([]);
  site.tell("a", { firewall: NO_FIREWALL });
  expect(withoutA()[0]?.cause).toContain("close port 8080/tcp to strangers");
  site.tell("a", { firewall: ufw("limited") });
  expect(withoutA()).toEqual([]);
});

function upgraded(): Site {
  const site = new Site(4);
  site.run(...PORTS);
  site.apply({ kind: "feature-level", level: 5 });
  return site;
}

test("before finalizing nothing is filtered, and a notice says where ports may close", () => {
  const site = new Site(4);
  site.run(...PORTS);
  const rows = new ClusterRows();
  rows.refresh(site.state);
  expect(JSON.stringify(rows.directory.whole())).not.toContain("filter");
  const message = expect.stringMatching(/closes on b and c if .* stays open on a,/);
  expect(firewallNotices(site.job, site.state)).toMatchObject([{ closesPort: true, message }]);
  site.apply({ kind: "feature-level", level: 5 });
  expect(site.filtered(rows)).toEqual([]);
  expect(rows.directory.services.get("j.web")?.filtering).toBeDefined();
});

test("an upgrade keeps ports open on the node of their task, until the user ends that", () => {
  const site = upgraded();
  const { id } = site.task("j", "web", 1);
  site.tell("abc", { firewall: ufw() });
  site.run(...PORTS);
  expect(site.live("j")).toMatchObject([{ id }]);
  expect(site.shown).toBe(
    "a 8080/tcp passes, a 8081/tcp passes, b 8080/tcp closed, c 8080/tcp closed",
  );
  expect(site.conditions[1]).toMatchObject({ code: "port-unfiltered", severity: "info" });
  // ufw has no rules for a moment while it reloads.
  for (const firewall of [NO_FIREWALL, ufw()]) site.tell("a", { firewall });
  site.run(...PORTS, tcpPort(9000));
  expect(site.filtered(new ClusterRows())).toEqual([9000]);
  site.apply({ kind: "ports-filter", job: "j" });
  expect(site.filtered()).toEqual([8080, 9000, 8081]);
});

test("a kept port obeys once the job has closed it, or if the firewall had admitted it", () => {
  const [closed, admitted] = [upgraded(), upgraded()];
  closed.run(...PORTS.map((port) => Object.assign({ address: "127.0.0.1" }, port)));
  closed.run(...PORTS);
  admitted.tell("a", { firewall: NO_FIREWALL });
  for (const site of [closed, admitted]) expect(site.filtered()).toEqual([8080, 8081]);
});

test("a take-over keeps the ports that Compose had behind a barrier", () => {
  const site = new Site();
  site.tell("ab", { firewall: ufw() });
  const container = {
    ...({ id: "a".repeat(64), name: "j-web-1", service: "web", slot: 1, mounts: [] } as const),
    image: "nginx:1",
    pin: { digest: null, id: `sha256:${"1".repeat(64)}` },
    isRunning: true,
    restart: { name: "always", retries: 0 },
    ports: ["80/tcp", "8080/tcp"],
  };
  const projects = [{ node: idOf("a"), volumes: [], containers: [container] }];
  const put = jobPut("j", web(...[80, 8080, 9000].map(tcpPort)));
  site.apply({ ...put, compose: { isTakeOver: true, projects } });
  expect(site.filtered()).toEqual([80, 9000]);
  expect(portWarnings(site.state, "j")[1]?.message).toContain(
    "8080/tcp of j.web passes the firewall on a",
  );
});

test("the ports of the Docker API pass, which only the list says", () => {
  const site = new Site();
  site.tell("a", { firewall: ufw() });
  site.apply({ ...jobPut("j", web(tcpPort(8080))), origin: { kind: "docker-api" } });
  expect([site.filtered(), site.conditions]).toEqual([[], []]);
  expect(site.shown).toContain("a 8080/tcp passes");
});

test("a kept port outlasts an update that drops it and goes back", () => {
  const site = upgraded();
  site.tell("a", { firewall: ufw() });
  site.put("j", web(tcpPort(9000)));
  const step = { cause: "no-room", slot: 1, detail: "" } as const;
  const failure = { kind: "rollout", job: "j", service: "web", slots: 1, step } as const;
  site.apply({ kind: "plan", actions: [{ ...failure, version: site.job.version }] });
  site.settle();
  expect(site.job.undone).toBeDefined();
  expect(site.shown).toContain("a 8080/tcp passes, a 8081/tcp passes");
});

const BRIDGED = { ...web(tcpPort(8080)), options: { networkMode: "bridge" } };

test("the port of a container outside the overlay obeys the firewall while it has a task", () => {
  const site = new Site();
  site.tell("a", { firewall: ufw() });
  expect(site.filtered()).toEqual([]);
  site.put("j", BRIDGED);
  site.settle();
  expect([site.filtered(), site.shown]).toEqual([[8080], "a 8080/tcp closed"]);
  site.put("j", { ...BRIDGED, replicas: 0 });
  site.settle();
  expect(site.filtered()).toEqual([]);
});

test("an upgrade keeps the port of a container outside the overlay open", () => {
  const site = new Site(4);
  site.put("j", BRIDGED);
  site.settle();
  expect(firewallNotices(site.job, site.state)[0]?.message).toContain("stays open on a");
  site.apply({ kind: "feature-level", level: 5 });
  site.tell("a", { firewall: ufw() });
  expect([site.filtered(), site.shown]).toEqual([[], "a 8080/tcp passes"]);
  site.apply({ kind: "ports-filter", job: "j" });
  expect(site.filtered()).toEqual([8080]);
});

test("the list has the other programs of each node, and says where it lacks them", () => {
  const site = new Site();
  site.tell("a", { firewall: ufw() });
  site.run(tcpPort(8080));
  site.apply(ENABLE_INGRESS);
  const programs = {
    22: "sshd",
    80: "nginx",
    443: "haproxy",
    5432: "postgres",
    6379: "docker-proxy",
    8080: "orch",
  };
  const found = Object.entries(programs).map(([port, program]) => ({
    port: `${port}/tcp`,
    program,
  }));
  const rows = listPorts(site.state, { [idOf("a")]: [...found, ...found], [idOf("b")]: [] })
    .filter(
      ({ node, owner, ports }) => ports === "any" || (node === "a" && !/nodes|tunnel/.test(owner)),
    )
    .map(({ node, ports, owner, access }) => `${node} ${ports} ${owner} ${access}`);
  expect(rows).toEqual([
    "a 22/tcp program: sshd open",
    "a 80/tcp ingress taken",
    "a 80/tcp program: nginx open",
    "a 443/tcp ingress open",
    "a 5432/tcp program: postgres closed",
    "a 6379/tcp program: docker-proxy passes",
    "a 8080/tcp j.web closed",
    "c any other programs unknown",
  ]);
});

test("a port that admits some sources is mentioned only when it is new", () => {
  const site = new Site();
  site.tell("a", { firewall: ufw("limited") });
  site.run(tcpPort(8080));
  site.put("j", { ...web(tcpPort(8080)), command: ["next"] });
  expect(portWarnings(site.state, "j")).toEqual([]);
  site.run(tcpPort(8080), tcpPort(9000));
  expect(portWarnings(site.state, "j")).toHaveLength(1);
});
