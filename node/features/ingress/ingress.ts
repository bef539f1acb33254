import { join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { z } from "zod";
import {
  type CertificateView,
  certificateSchema,
  type DomainView,
  domainSchema,
  type IngressView,
  ingressSchema,
} from "../../../contract/ingress.ts";
import type { RequestEntry, RouteCounts } from "../../../contract/requests.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { type IngressSettings } from "../../../state/ingress/routes.ts";
import type { NodeId } from "../../../state/ids.ts";
import { INGRESS_PREFIX } from "../../../state/names.ts";
import type { StateEvent } from "../../../state/outcome.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Overlay } from "../overlay/overlay.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Asker, NamedNode } from "../../network/peers/request.ts";
import { Repeated } from "../../../io/repeated.ts";
import { onPulse } from "../../../runtime/pulse.ts";
import type { Vault } from "../secrets/vault.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import type { TaskPorts } from "../streams/task-ports.ts";
import { pollUntil } from "../../../io/waits.ts";
import { askManager } from "../../ask-manager.ts";
import { certificateChooser, certificatesOf } from "./certificates/choice.ts";
import { type CheckDns, dnsCheck } from "./certificates/dns-check.ts";
import { Issuer } from "./certificates/issuer.ts";
import { Lego } from "./certificates/lego.ts";
import { FloatingAddress } from "./failover/address.ts";
import { addressCheck } from "./failover/check.ts";
import { FailoverManager } from "./failover/manager.ts";
import { type ClosedPorts, FirewallCheck } from "./firewall-check.ts";
import { Fleet, PROXY } from "./fleet.ts";
import { proxyFolder } from "./haproxy/process.ts";
import { Offers } from "./plan.ts";
import { PlanFetcher } from "./plan-fetcher.ts";
import { catchUp, PlanSource } from "./plan-source.ts";
import { probeAsker, statusAsker } from "./probes/ask.ts";
import { ReleaseProbes } from "./probes/release-probes.ts";
import { RouteProbes } from "./probes/route-probes.ts";
import { Proxy, type ProxyReport } from "./proxy.ts";
import { sumTallies } from "../../../state/jobs/canary.ts";
import { IngressRecords } from "./records.ts";
import { RouteProblems } from "./route-problems.ts";
import { type Survey, Surveyor } from "./surveyor.ts";
import { AccessLog } from "./traffic/access-log.ts";
import {
  clusterRequests,
  nodeReader,
  type ReadNode,
  type RequestQuery,
  type LoggingNode,
} from "./traffic/cluster-log.ts";
import { COUNTS } from "./traffic/requests.ts";
import { certifiedDomains } from "./page-offer.ts";
import { PageProcess } from "./page-process.ts";
import { type DomainFacts, domainViews, type FleetFacts, pageView } from "./views.ts";
import { runsProxy } from "../../../state/ingress/proxies.ts";
import type { HookServer } from "../pushes/hooks.ts";

/** How often a log holder looks whether it has become the manager, with and without an ingress. */
const LOOK_MS = { used: 1_000, unused: 30_000 } as const;
/** A look rests this many times its own duration, so a burst of changes cannot starve Raft. */
const REST_FACTOR = 9;
const MANAGER_MS = 3_000;
/** How long a machine that shuts down waits for the hook. */
const HOOK_MS = 20_000;

/** A question to the manager. The answer has the shape of the API's route. */
export const INGRESS = {
  schema: z.object({
    kind: z.literal("ingress"),
    about: z.enum(["status", "domains", "certificates", "root", "renew"]),
    domain: z.string(),
  }),
  answer: z.object({ body: z.unknown() }),
} as const;
type Asked = z.infer<typeof INGRESS.schema>;

interface Parts {
  readonly settings: Pick<NodeSettings, "dataDir" | "publish" | "ephemeral">;
  readonly loop: LocalNode;
  readonly peers: Peers;
  readonly overlay: Pick<Overlay, "directory" | "silent" | "follow" | "facts" | "yielded">;
  readonly vault: Pick<Vault, "open" | "seal">;
  readonly listenersOf: TaskPorts;
  readonly hooks?: Pick<HookServer, "follow">;
  readonly closedPorts: ClosedPorts;
  readonly ensureProgram: (program: "lego", signal: AbortSignal) => Promise<void>;
  readonly log: (line: string) => void;
  /** Called on the manager after each survey in the background. */
  readonly onSurvey?: (survey: Survey) => void;
}

/**
 * Joins the parts of the ingress: this node's proxy, and on the manager the fleet and the issuer.
 * Its questions work on any node, and throw OrchError. See decision 0089.
 */
export class Ingress {
  readonly checkAddress: ReturnType<typeof addressCheck>;
  readonly checkDns: CheckDns;
  readonly askCounts: Asker<z.infer<typeof COUNTS.schema>, readonly RouteCounts[]>;
  readonly #parts: Parts;
  readonly #records: IngressRecords;
  readonly #offers: Offers;
  readonly #proxy: Proxy;
  readonly #accessLog: AccessLog;
  readonly #readLog: ReadNode;
  readonly #floating: FloatingAddress;
  readonly #failover: FailoverManager;
  readonly #fetcher: PlanFetcher;
  readonly #issuer: Issuer;
  readonly #probes: RouteProbes;
  readonly #releases: ReleaseProbes;
  readonly #problems: RouteProblems;
  readonly #askProxy: Asker<z.infer<typeof PROXY.schema>, ProxyReport>;
  readonly #askManager: Asker<Asked, { body: unknown }>;
  readonly #looks: Repeated = new Repeated(() => this.#look(), onPulse);
  readonly #surveyor: Surveyor;
  #led: { readonly term: number; readonly fleet: Fleet } | null = null;
  #logged = "";

  constructor(parts: Parts) {
    const { settings, loop: local, peers, vault, log } = parts;
    const records = new IngressRecords(local, vault);
    const folder = proxyFolder(settings.dataDir);
    this.#parts = parts;
    this.#records = records;
    this.#probes = new RouteProbes(probeAsker(parts));
    const probing = {
      ask: statusAsker(parts),
      nowMs: () => performance.now(),
      onNews: () => this.#surveyor.wake(),
    };
    this.#releases = new ReleaseProbes(probing);
    this.#problems = new RouteProblems({ ...probing, records });
    this.#offers = new Offers(() => local.node.replica.state, records);
    const source = new PlanSource(peers, local, records, this.#offers);
    const accessLog = new AccessLog(join(settings.dataDir, "access-log"));
    [this.#accessLog, this.#readLog] = [accessLog, nodeReader(peers, accessLog)];
    const apiSocket = resolve(settings.dataDir, "orch.sock");
    const page = new PageProcess({ folder, apiSocket, log });
    this.#proxy = new Proxy({ ...parts, folder, publish: settings.publish, accessLog, page });
    const firewall = new FirewallCheck(parts.closedPorts, () => this.#floating.vrrpDevice);
    const reportOf = async (hasNews: boolean, patienceMs?: number): Promise<ProxyReport> => {
      const report = await (hasNews ? this.#fetcher.renew() : this.#proxy.status(patienceMs));
      return firewall.amend(report, this.proxySettings, hasNews);
    };
    this.#floating = new FloatingAddress({
      ...settings,
      proxy: this.#proxy,
      // The ranking has its own patience.
      isServing: () => reportOf(false, 0).then(({ version, problem }) => !!version && !problem),
      hasManager: () => local.node.manager !== null,
      log,
    });
    this.#failover = new FailoverManager(local, records);
    this.checkAddress = addressCheck(peers);
    this.#fetcher = new PlanFetcher(source, this.#proxy, () => this.#floating.follow());
    const whyUnready = (domain: string): string | null => this.#fleet.whyUnready(domain);
    const lego = new Lego({
      dataDir: settings.dataDir,
      records,
      ensureProgram: parts.ensureProgram,
    });
    this.checkDns = dnsCheck(peers, local, lego);
    this.#issuer = new Issuer({ records, local, lego, log, whyUnready });
    this.#surveyor = new Surveyor({
      term: () => (local.node.isManager ? local.node.replica.raft.term : null),
      survey: () => this.#survey(),
      onSurvey: (survey) => {
        parts.onSurvey?.(survey);
        this.#failover.surveyed(survey.proxies);
      },
      onError: (error) => this.#logOnce(error),
    });
    this.#askProxy = peers.question(PROXY, async ({ hasNews }) => {
      const [report, floating] = [
        await reportOf(hasNews),
        firewall.amendFloating(this.#floating.report()),
      ];
      return { ...report, ...(floating && { floating }), ...(await this.#proxy.tallies()) };
    });
    this.askCounts = peers.question(COUNTS, async () => [...(await this.#proxy.freshCounts())]);
    this.#askManager = peers.question(INGRESS, async (asked, { from }) => ({
      body: await this.#answer(asked, from),
    }));
  }

  /** Begins the work. Returns a function that ends it. HAProxy goes on, unless the node is gone. */
  start(): () => Promise<void> {
    const { loop, overlay, settings } = this.#parts;
    overlay.follow(() => this.#proxy.followRows());
    const stops = [this.#fetcher.start(), loop.watch((events) => this.#note(events))];
    void this.#looks.now();
    this.#surveyor.wake();
    return async () => {
      for (const stop of stops) stop();
      this.#looks.stop();
      this.#surveyor.stop();
      this.#issuer.stop();
      this.#failover.stop();
      await this.#floating.close(settings.ephemeral || loop.hasLeft);
      await this.#proxy.close(settings.ephemeral || loop.hasLeft);
      await this.#accessLog.close();
    };
  }

  /** Call this before the node stops. Unless it restarts, another proxy gets its address. */
  beforeStop(isRestart: boolean): Promise<void> {
    return this.#floating.stop(isRestart);
  }

  /** Call this while the machine shuts down. Until the hook has run, visitors still come here. */
  async untilHookHasRun(): Promise<void> {
    const hasRun = async (): Promise<boolean> => {
      const { failover, proxies = [] } = (await this.status(MANAGER_MS).catch(() => null)) ?? {};
      const hasHeir = proxies.some(
        (it) => it.state === "serving" && it.problem?.code !== "proxy-drained",
      );
      return failover?.state !== "waiting" || !hasHeir;
    };
    if (this.#proxy.plan?.hasHook) await pollUntil(hasRun, HOOK_MS, LOOK_MS.used);
  }

  /** Null if this node is not to run a proxy. */
  get proxySettings(): IngressSettings | null {
    return this.#proxy.plan?.settings ?? null;
  }

  /** What this node's proxy has counted, and when by the steady clock. */
  routeCounts(): { readonly counts: readonly RouteCounts[]; readonly atMs: number } {
    return { counts: this.#proxy.counts, atMs: this.#proxy.countedAtMs };
  }

  /** Reads the access log of these nodes. A node that fails is named in the last entry. */
  requests(
    proxies: readonly LoggingNode[],
    query: RequestQuery,
    signal: AbortSignal,
  ): AsyncIterable<RequestEntry> {
    return clusterRequests(proxies, this.#readLog, query, signal);
  }

  status(timeoutMs: number): Promise<IngressView> {
    return this.#ask(ingressSchema, "status", timeoutMs);
  }

  domains(timeoutMs: number): Promise<readonly DomainView[]> {
    return this.#ask(z.array(domainSchema), "domains", timeoutMs);
  }

  certificates(timeoutMs: number): Promise<readonly CertificateView[]> {
    return this.#ask(z.array(certificateSchema), "certificates", timeoutMs);
  }

  /** The root of the internal authority, in PEM. */
  root(timeoutMs: number): Promise<string> {
    return this.#ask(z.string(), "root", timeoutMs);
  }

  async renew(domain: string, timeoutMs: number): Promise<void> {
    await this.#ask(z.null(), "renew", timeoutMs, domain);
  }

  async #ask<Body>(
    schema: z.ZodType<Body>,
    about: Asked["about"],
    timeoutMs: number,
    domain = "",
  ): Promise<Body> {
    const signal = AbortSignal.timeout(timeoutMs);
    const asked = { kind: "ingress", about, domain } as const;
    const ask = (manager: NamedNode): Promise<{ body: unknown }> =>
      this.#askManager.one(manager, asked, signal);
    return schema.parse((await askManager(this.#parts.loop, ask, { signal })).body);
  }

  async #answer({ about, domain }: Asked, from: NodeId): Promise<unknown> {
    const [{ loop, peers }, records] = [this.#parts, this.#records];
    await catchUp(loop, peers.self, MANAGER_MS);
    const { memberList, replica } = loop.node;
    // A proxy that shuts down reads the status, to wait for the hook.
    const isForProxy =
      about === "status" && runsProxy(records.settings(), replica.state.nodes.get(from));
    if (!memberList.isIn("full", from) && !isForProxy)
      throw new OrchError(fault("forbidden", `Node ${from} is a worker`, "Ask a full member."));
    switch (about) {
      case "certificates":
        return certificatesOf(records, certifiedDomains(replica.state));
      case "root":
        return this.#issuer.root();
      case "renew":
        await this.#issuer.renew(domain);
        return null;
      case "status": {
        const fleet = await this.#fleet.survey();
        const [{ proxies }, page] = [fleet, pageView(this.#factsOf(fleet))];
        const more = { ...this.#failover.view(proxies), ...(page && { page }) };
        return { proxies, settings: records.settings(), ...more };
      }
      case "domains":
        return (await this.#survey()).routes;
    }
  }

  async #survey(): Promise<Survey> {
    const [{ replica }, records] = [this.#parts.loop.node, this.#records];
    // The results of these probes may then be in this survey.
    this.#releases.refresh(replica.state);
    if (records.settings()?.isEnabled === true) await this.#probes.refresh(replica.state);
    const fleet = await this.#fleet.survey();
    const facts = this.#factsOf(fleet);
    const [views, page] = [domainViews(facts), pageView(facts)];
    const { proxies, tallies = [] } = fleet;
    const routes = this.#problems.judge(replica.state, views, fleet);
    const summed = sumTallies(tallies);
    return {
      index: replica.raft.appliedIndex,
      proxies,
      routes,
      tallies: summed,
      probes: this.#releases.refresh(replica.state, summed),
      ...this.#failover.view(proxies),
      ...(page && { page }),
    };
  }

  #factsOf(fleet: FleetFacts): DomainFacts {
    const nowMs = Date.now();
    let choose: ReturnType<typeof certificateChooser> | undefined;
    return {
      state: this.#parts.loop.node.replica.state,
      settings: this.#records.settings(),
      fleet,
      nowMs,
      certificateOf: (name) =>
        (choose ??= certificateChooser(this.#records, nowMs))(name)?.view ?? null,
      resultOf: (probes) => this.#probes.resultOf(probes),
      standing: (name) => this.#issuer.standing(name),
    };
  }

  get #fleet(): Fleet {
    const { replica } = this.#parts.loop.node;
    const { term } = replica.raft;
    if (this.#led?.term !== term) {
      this.#offers.outdate();
      this.#problems.reset();
      const fleet = new Fleet({
        state: () => replica.state,
        records: this.#records,
        offers: this.#offers,
        ask: this.#askProxy,
        onConfirmed: () => this.#wake(),
      });
      this.#led = { term, fleet };
    }
    return this.#led.fleet;
  }

  #note(events: readonly StateEvent[]): void {
    const isAboutDomains = events.some(
      ({ type, config }) =>
        type === "job" || type === "secret" || config?.startsWith(INGRESS_PREFIX) === true,
    );
    if (isAboutDomains) this.#offers.outdate();
    // The secret of the DNS provider may have been corrected.
    if (isAboutDomains || events.some(({ type }) => type === "node" || type === "secret"))
      this.#wake();
    const { isManager, replica } = this.#parts.loop.node;
    const isRouted = ({ job }: StateEvent): boolean =>
      replica.state.jobs.get(job ?? "")?.spec.services.some(({ routes }) => routes) === true;
    if (isManager) this.#failover.note(events);
    if (isManager && (isAboutDomains || events.some(isRouted))) this.#surveyor.wake();
  }

  /** The core is in the middle of a step when it reports events. */
  #wake(): void {
    if (this.#records.settings() === null) return;
    this.#surveyor.wake();
    setImmediate(() => {
      void this.#looks.now();
      if (this.#parts.loop.node.isManager) this.#issuer.wake();
    });
  }

  async #look(): Promise<number> {
    if (this.#records.settings() === null) return LOOK_MS.unused;
    if (!this.#parts.loop.node.isManager) {
      this.#led = null;
      return LOOK_MS.used;
    }
    const startMs = performance.now();
    try {
      this.#fleet.tell();
    } catch (error) {
      this.#logOnce(error);
    }
    await delay((performance.now() - startMs) * REST_FACTOR, null, { ref: false });
    return LOOK_MS.used;
  }

  #logOnce(error: unknown): void {
    const { message } = faultOf(error);
    if (message !== this.#logged) this.#parts.log(`The ingress is not updated: ${message}`);
    this.#logged = message;
  }
}
