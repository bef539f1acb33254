import { existsSync } from "node:fs";
import { z } from "zod";
import { floatingSchema, INGRESS_CODES, type IngressProblem } from "../../../contract/ingress.ts";
import { recentErrorsSchema, type RouteCounts } from "../../../contract/requests.ts";
import { faultOf, messageOf } from "../../../lib/errors.ts";
import { plain } from "../../../lib/plain.ts";
import { makeOwnFolder } from "../../../runtime/file-store.ts";
import { type Route, routeName } from "../../../state/ingress/routes.ts";
import { sickTaskSchema } from "../../../state/schemas/ingress/answers.ts";
import { talliesSchema } from "../../../state/schemas/services/canary.ts";
import { since } from "../../../state/schemas/levels.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import type { Overlay } from "../overlay/overlay.ts";
import { Repeated } from "../../../io/repeated.ts";
import { pollUntil, within } from "../../../io/waits.ts";
import type { KeyPair } from "./certificates/kinds.ts";
import { type Applied, appliedOf, appliedSchema } from "./guards/applied.ts";
import { secretId } from "./guards/offer.ts";
import { Admin, type Counted, type Running } from "./haproxy/admin.ts";
import type { ProxySetup } from "./haproxy/setup.ts";
import {
  DECLARED_KEY,
  mapCommands,
  type Maps,
  NO_CERTIFICATE,
  prefixOf,
  routesOf,
  type Routing,
  routingOf,
} from "./haproxy/maps.ts";
import { guardEntry, loginEntries } from "./haproxy/option-maps.ts";
import { USUAL_HEADERS } from "./haproxy/route-rules.ts";
import {
  type Content,
  endHaproxy,
  isOutdated,
  markOf,
  retireOthers,
  setupOf,
  shortageOf,
  startHaproxy,
} from "./haproxy/process.ts";
import { backendsOf, BACKENDS_PER_BLOCK, takenBackends } from "./haproxy/servers.ts";
import type { Plan } from "./plan.ts";
import type { Supply } from "./plan-source.ts";
import { type Layout, Pools, weightsOf } from "./pools.ts";
import type { AccessLog } from "./traffic/access-log.ts";
import { LogReceiver } from "./traffic/log-receiver.ts";
import { RouteCounter } from "./traffic/route-counter.ts";
import { type PageProcess, pageReportSchema } from "./page-process.ts";
import { proxyPorts } from "../../../state/ingress/proxies.ts";
import type { HookServer } from "../pushes/hooks.ts";
import { hookSocket } from "./haproxy/hooks.ts";

/** How often HAProxy is checked, or a failed start is repeated. Its end is noticed at once. */
const CHECK_MS = 5_000;
/** The manager waits twice as long for a status, and then takes the node for silent. */
const STATUS_MS = 1_000;
/** A shorter silence of HAProxy may be only a busy machine. */
const HUNG_MS = 4_000;
const HUNG: IngressProblem = {
  message: "HAProxy does not answer",
  hint: "If that lasts, the node replaces it within a minute.",
};
/** A HAProxy that keeps crashing is started at most this often. */
const RESTART_MS = 500;
/** Rows with a new password usually come just before the plan that has its secret. */
const SECRET_MS = 2_000;
/** A node without a proxy is woken by its plan. */
const IDLE_MS = 3_600_000;
/** Without its node a proxy learns of no new tasks, so it is healthy for one or two such spans. */
const HEALTHY_S = 60;
/** New addresses of tasks wait for at most this many certificates. */
const CERTIFICATES_PER_ROUND = 25;
const HEADER_KEY = "header:";

const problemSchema = z.object({
  code: z.enum(INGRESS_CODES).optional(),
  message: z.string(),
  hint: z.string(),
});

export const proxyReportSchema = z.object({
  /** Of the HAProxy that runs. Null if none does. */
  version: z.string().nullable(),
  problem: problemSchema.nullable(),
  /** Why the proxy serves fewer clients than usual. */
  shortage: problemSchema.optional(),
  /** The digests of the certificates that HAProxy refuses, each with its reason. */
  refused: z.array(z.tuple([z.string(), z.string()])),
  floating: floatingSchema.optional(),
  errors: z.array(recentErrorsSchema).optional(),
  /** The routes without a recent error, each with the milliseconds since its last answer. */
  working: since(5, z.array(z.tuple([z.string(), z.number()]))).optional(),
  /** Absent if no HAProxy runs. */
  applied: appliedSchema.optional(),
  tallies: talliesSchema.optional(),
  sick: z.array(sickTaskSchema).optional(),
  page: pageReportSchema.optional(),
});
export interface ProxyReport extends DataOf<typeof proxyReportSchema> {}

export interface ProxyParts {
  readonly folder: string;
  /** The node's address for published ports. */
  readonly publish: string;
  readonly overlay: Pick<Overlay, "directory" | "silent"> & Partial<Pick<Overlay, "yielded">>;
  readonly accessLog: Pick<AccessLog, "take" | "noteSkipped">;
  readonly page?: Pick<PageProcess, "follow" | "report">;
  readonly hooks?: Pick<HookServer, "follow"> | undefined;
  readonly log: (line: string) => void;
}

interface Adopted extends Running {
  readonly unwatch: () => void;
  /** What the process has now. */
  maps: Maps;
}

/** Keeps this node's HAProxy equal to its plan and to the rows of the overlay. */
export class Proxy {
  readonly #parts: ProxyParts;
  readonly #admin: Admin;
  readonly #counter: RouteCounter;
  readonly #receiver: LogReceiver;
  readonly #pools: Pools;
  readonly #rounds: Repeated = new Repeated(() => this.#round());
  readonly #refused: Map<string, string> = new Map();
  /** Null until a log holder has answered. A HAProxy that runs then keeps its certificates. */
  #supply: Supply | null = null;
  #process: Adopted | null = null;
  #problem: IngressProblem | null = null;
  #shortage: IngressProblem | undefined;
  /** Null until the overlay has spoken. Before that, a HAProxy that runs may have newer rows. */
  #rows: { routing?: Routing; layout?: Layout; routes?: ReturnType<typeof routesOf> } | null = null;
  /** It only grows while HAProxy runs, so that the removal of a header needs no reload. */
  readonly #headerNames: Set<string> = new Set();
  /** Like the names of headers, it only grows. */
  #backends: number = BACKENDS_PER_BLOCK;
  /** The mark that HAProxy should have, as of the last check. */
  #mark = "";
  #applied: Applied | undefined;
  /** The secrets that the last round has lacked. No round waits for them again. */
  #lacked: readonly string[] = [];
  #hasMore = false;
  #keepsOlder = false;
  #isReloadDue = false;
  #checkAtMs = 0;
  #startedMs = -Infinity;
  /** When `status` has asked its oldest open question. */
  #askedAtMs: number | null = null;

  constructor(parts: ProxyParts) {
    this.#parts = parts;
    this.#admin = new Admin(parts.folder);
    this.#pools = new Pools(this.#admin, () => {
      this.#rows &&= {};
      this.#rounds.runWithin(0);
    });
    this.#counter = new RouteCounter(parts.folder);
    this.#receiver = new LogReceiver(parts.folder, (lines) => parts.accessLog.take(lines));
  }

  /** Null if this node is not to run a proxy, and undefined until a log holder has answered. */
  get plan(): Plan | null | undefined {
    return this.#supply?.plan;
  }

  /** As of the last check of HAProxy. A route without a request so far is missing. */
  get counts(): readonly RouteCounts[] {
    return this.#counter.counts;
  }

  /** The time of the last check that HAProxy has answered. */
  get countedAtMs(): number {
    return this.#counter.takenAtMs;
  }

  /** Checks HAProxy now. If that takes long, it returns the counts of the last check. */
  async freshCounts(): Promise<readonly RouteCounts[]> {
    if (this.#process !== null && this.#problem === null) this.#checkAtMs = 0;
    await within(this.#rounds.now(), STATUS_MS);
    return this.counts;
  }

  /** The counts of the present canaries and releases. They may be old if HAProxy is slow. */
  async tallies(): Promise<Pick<ProxyReport, "tallies">> {
    if (this.#pools.hasTrials) {
      this.#pools.hurry();
      await within(this.#rounds.now(), STATUS_MS / 2);
    }
    return this.#process !== null && this.#pools.hasTrials
      ? { tallies: [...this.#pools.tallies] }
      : {};
  }

  /** Replaces HAProxy. The old one closes each connection after its next response. */
  async reload(): Promise<void> {
    [this.#isReloadDue, this.#checkAtMs] = [true, 0];
    await this.#rounds.now();
  }

  /** Waits for the rows so far, but not for a backlog of certificates. */
  async report(): Promise<ProxyReport> {
    await this.#rounds.now();
    return this.#known();
  }

  /**
   * Like `report`, but it does not wait for a slow round or a HAProxy that hangs. A late answer is
   * a problem once HAProxy has been silent for `patienceMs`.
   */
  async status(patienceMs: number = HUNG_MS): Promise<ProxyReport> {
    this.#askedAtMs ??= performance.now();
    // This is taken before the wait, because the node itself may stall in it.
    const silentMs = performance.now() + STATUS_MS - this.#askedAtMs;
    const [answer] = await Promise.all([
      within(this.#ping(), STATUS_MS),
      within(this.#rounds.now(), STATUS_MS),
    ]);
    const isHung = answer === null && silentMs >= patienceMs;
    return isHung ? { ...this.#known(), version: null, problem: HUNG } : this.#known();
  }

  async #ping(): Promise<void> {
    try {
      if (this.#process !== null) await this.#admin.info();
      this.#askedAtMs = null;
    } catch {
      // The round deals with a HAProxy that has ended.
    }
  }

  /** Resolves when HAProxy has all of it, or has failed. */
  async supply(supply: Supply): Promise<ProxyReport> {
    this.#supply = supply;
    this.#checkAtMs = 0;
    this.#rows &&= {};
    for (const digest of this.#refused.keys())
      if (!supply.pairs.has(digest)) this.#refused.delete(digest);
    do await this.#rounds.now();
    while (this.#hasMore);
    return this.report();
  }

  /** Resolves when HAProxy has the rows that the directory has now. */
  async followRows(): Promise<void> {
    if (this.#rows === null) this.#checkAtMs = 0;
    this.#rows = {};
    if (this.#supply === null || this.#supply.plan !== null) await this.#rounds.now();
  }

  /** Ends the work. HAProxy goes on, unless `isForGood`. */
  async close(isForGood: boolean): Promise<void> {
    this.#rounds.stop();
    await this.#rounds.now();
    this.#hasMore = false;
    this.#forget();
    this.#parts.page?.follow(undefined);
    this.#parts.hooks?.follow(null);
    this.#counter.save();
    await this.#receiver.close();
    if (isForGood) await this.#end();
  }

  #known(): ProxyReport {
    const version = this.#process?.version ?? null;
    const shortage = this.#shortage && { shortage: this.#shortage };
    const errors = this.#counter.recentErrors(performance.now());
    const working = this.#counter.working(performance.now());
    const sick = this.#process === null ? [] : this.#pools.sick;
    const page = this.#parts.page?.report;
    const rest = {
      ...(page && { page }),
      ...shortage,
      ...(sick.length > 0 && { sick }),
      ...(errors.length > 0 && { errors }),
      ...(working.length > 0 && { working }),
      ...(this.#applied && { applied: this.#applied }),
    };
    return { version, problem: this.#problem, refused: [...this.#refused], ...rest };
  }

  async #round(): Promise<number> {
    this.#hasMore = false;
    const plan = this.#supply?.plan;
    try {
      if (plan === null) await this.#end();
      else await this.#tend(plan);
    } catch (error) {
      this.#note({ message: messageOf(error), hint: "The node tries again by itself." });
      this.#applied &&= [];
      // The process may have a part of the change, so the next round reads it anew.
      this.#forget();
    }
    if (this.#hasMore) return 0;
    if (!plan && this.#process === null) return IDLE_MS;
    const checkInMs = plan ? this.#checkAtMs - performance.now() : CHECK_MS;
    const lookInMs = this.#process === null ? Infinity : this.#pools.lookAtMs - performance.now();
    return Math.max(Math.min(checkInMs, lookInMs), RESTART_MS);
  }

  async #end(): Promise<void> {
    this.#forget();
    this.#parts.page?.follow(undefined);
    this.#parts.hooks?.follow(null);
    [this.#problem, this.#applied] = [null, undefined];
    if (!existsSync(this.#parts.folder)) return;
    await endHaproxy(this.#parts.folder, "finish");
    this.#parts.log("HAProxy was stopped, because this node is no longer to run a proxy");
  }

  async #tend(plan: Plan | undefined): Promise<void> {
    this.#keepsOlder = false;
    if (this.#process === null && existsSync(this.#parts.folder)) await this.#adopt();
    if (this.#keepsOlder) return;
    this.#noteNeeds(plan);
    if (plan !== undefined && performance.now() >= this.#checkAtMs) await this.#check(plan);
    this.#applied = this.#process === null ? undefined : (this.#applied ?? []);
    this.#parts.page?.follow(this.#process === null ? undefined : plan?.page);
    this.#parts.hooks?.follow(this.#process && hookSocket(this.#parts.folder));
    if (this.#process === null) return;
    const [lacked, lacking] = [this.#lacked, this.#lackingSecrets(plan)];
    this.#lacked = lacking;
    const isNew = (id: string): boolean => !lacked.includes(id);
    if (lacking.some(isNew)) {
      await pollUntil(() => !this.#lackingSecrets(this.plan).some(isNew), SECRET_MS, 20);
      return this.#tend(this.plan ?? plan);
    }
    const adopted = this.#process;
    if (performance.now() >= this.#pools.lookAtMs) await this.#pools.look();
    const routes = this.#routes();
    const logins = plan === undefined ? adopted.maps.logins : new Map(loginEntries(plan.guards));
    await this.#route(adopted, plan, { logins, node: renewed(adopted.maps.node) });
    if (plan === undefined) return;
    const domains = await this.#putCertificates(plan, adopted.maps.domains);
    const gone = [...adopted.maps.domains].filter(
      ([domain, digest]) =>
        digest !== NO_CERTIFICATE && (domains.get(domain) ?? NO_CERTIFICATE) === NO_CERTIFICATE,
    );
    for (const [domain] of gone) await this.#admin.removeCertificate(domain);
    await this.#change(adopted, {
      ...adopted.maps,
      domains,
      node: nodeEntries(plan, this.#headerNames, Number(adopted.maps.node.get("backends") ?? 0)),
    });
    const served = routes.filter(
      ({ route }) => domains.has(route.domain) && !this.#lacksHeader(route),
    );
    this.#applied = adopted.mark === this.#mark ? appliedOf(served, plan.guards) : [];
  }

  #routes(): ReturnType<typeof routesOf> {
    return this.#rows === null
      ? []
      : (this.#rows.routes ??= routesOf(this.#parts.overlay.directory));
  }

  async #route(adopted: Adopted, plan: Plan | undefined, more: Partial<Maps>): Promise<void> {
    const rows = this.#rows;
    if (rows === null) return this.#change(adopted, { ...adopted.maps, ...more });
    const { maps, pools } = (rows.routing ??= this.#routing(plan));
    const count = Number(adopted.maps.node.get("backends"));
    if (rows.layout?.backends !== adopted.maps.pools)
      rows.layout = {
        pools,
        backends: backendsOf(pools.keys(), adopted.maps.pools, this.#pools.weights, count),
      };
    const next = { ...adopted.maps, ...maps, pools: rows.layout.backends, ...more };
    await this.#pools.change(rows.layout, adopted.version, () => this.#change(adopted, next));
  }

  /** A new name of a header, or a lack of backends, makes a check due, which reloads HAProxy. */
  #noteNeeds(plan: Plan | undefined): void {
    const [{ size }, backends] = [this.#headerNames, this.#backends];
    const routing = this.#rows && (this.#rows.routing ??= this.#routing(plan));
    const known = this.#process?.maps.pools ?? new Map<string, string>();
    const added = [...(routing?.pools.keys() ?? [])].filter((pool) => !known.has(pool));
    const needed =
      added.length > 0 ? takenBackends(known, this.#pools.weights).size + added.length : 0;
    while (needed > this.#backends) this.#backends += BACKENDS_PER_BLOCK;
    for (const { route } of this.#routes())
      for (const name of unusualHeaders(route)) this.#headerNames.add(name);
    if (this.#headerNames.size > size || this.#backends > backends) this.#checkAtMs = 0;
  }

  #lacksHeader(route: Route): boolean {
    return unusualHeaders(route).some((name) => !this.#headerNames.has(name));
  }

  async #change(adopted: Adopted, maps: Maps): Promise<void> {
    await this.#admin.perform(mapCommands(adopted.maps, maps));
    adopted.maps = maps;
  }

  /** Starts HAProxy, or reloads it if its setup or its program has changed. */
  async #check(plan: Plan): Promise<void> {
    this.#checkAtMs = performance.now() + CHECK_MS;
    const setup = {
      ...setupOf(plan.settings, this.#parts.publish),
      pageDomain: plan.page?.domain,
      backends: this.#backends,
      headerNames: [...this.#headerNames].toSorted(),
      userlists:
        plan.guards?.secrets
          .filter(({ bcrypt }) => bcrypt.length > 0)
          .toSorted((a, b) => (a.id < b.id ? -1 : 1)) ?? [],
    };
    this.#mark = markOf(setup);
    this.#shortage = shortageOf(setup);
    const running = this.#process === null ? null : this.#count(await this.#admin.counted());
    if (!this.#isReloadDue && running?.mark === this.#mark && !(await isOutdated(running.pid)))
      return this.#note(null);
    this.#isReloadDue = false;
    this.#startedMs = performance.now();
    const problem = await this.#start(plan, setup, running !== null);
    this.#note(problem);
    if (problem !== null) return;
    this.#forget();
    await this.#adopt();
    const ports = `ports ${setup.httpPort} and ${setup.httpsPort}`;
    this.#parts.log(`HAProxy was ${running === null ? "started" : "reloaded"} on ${ports}`);
  }

  async #start(plan: Plan, setup: ProxySetup, isReload: boolean): Promise<IngressProblem | null> {
    const { yielded } = this.#parts.overlay;
    const ports = proxyPorts(plan.settings);
    for (const port of ports) {
      const program = yielded?.programs.get(port);
      if (program !== undefined) return yieldedProblem(port, program);
    }
    for (;;) {
      const [pairs, domains] = [new Map<string, KeyPair>(), new Map<string, string>()];
      for (const [domain, digest] of plan.domains) {
        const pair = this.#usable(digest);
        domains.set(domain, digest === null || pair === undefined ? NO_CERTIFICATE : digest);
        if (pair !== undefined) pairs.set(domain, pair);
      }
      const { maps: rows, weights } = this.#firstRouting(plan);
      const logins = new Map(loginEntries(plan.guards));
      const maps = {
        ...rows,
        logins,
        domains,
        node: nodeEntries(plan, this.#headerNames, this.#backends),
      };
      try {
        await this.#launch(setup, { maps, pairs, weights }, isReload);
        return null;
      } catch (error) {
        const { code, message, hint, details } = faultOf(error);
        if (code === "port-in-use") await yielded?.note(ports);
        const digest = domains.get(String(details["domain"]));
        if (details["domain"] === undefined || digest === undefined) return { message, hint };
        this.#refused.set(digest, message);
      }
    }
  }

  /** Before the overlay has spoken, a new process goes on with what the old one has. */
  #firstRouting(plan: Plan): {
    maps: Routing["maps"] & Pick<Maps, "pools">;
    weights: Content["weights"];
  } {
    const old = this.#process?.maps ?? null;
    if (this.#rows === null && old !== null) return { maps: old, weights: this.#pools.weights };
    const { maps, pools } = this.#routing(plan);
    const backends = backendsOf(pools.keys(), old?.pools ?? new Map(), new Map(), this.#backends);
    return { maps: { ...maps, pools: backends }, weights: weightsOf({ pools, backends }) };
  }

  /** The old process serves while the new one starts, and empties its table when it stops. */
  async #launch(setup: ProxySetup, content: Content, isReload: boolean): Promise<void> {
    const { folder, overlay } = this.#parts;
    const countOld = isReload ? await this.#admin.countLater() : null;
    let last: Counted | null | undefined;
    try {
      await startHaproxy(folder, setup, content, isReload, overlay.directory.services);
    } finally {
      last = await countOld?.().catch(() => null);
      if (last) this.#count(last);
    }
    await retireOthers(folder);
    // A process that stops sends no more lines.
    this.#parts.accessLog.noteSkipped(last?.unlogged ?? 0);
  }

  /** Returns the map of the domains as it is afterwards. */
  async #putCertificates(plan: Plan, before: Maps["domains"]): Promise<Maps["domains"]> {
    const after = new Map<string, string>();
    let count = 0;
    for (const [domain, digest] of plan.domains) {
      const [had, pair] = [before.get(domain) ?? NO_CERTIFICATE, this.#usable(digest)];
      after.set(domain, digest === null ? NO_CERTIFICATE : had);
      if (digest === null || digest === had || pair === undefined) continue;
      count += 1;
      this.#hasMore = count > CERTIFICATES_PER_ROUND;
      if (this.#hasMore) continue;
      const reason = await this.#admin.putCertificate(domain, pair, had === NO_CERTIFICATE);
      if (reason === null) after.set(domain, digest);
      else this.#refused.set(digest, plain(reason.replaceAll(/\s+/g, " ").slice(0, 300)));
    }
    return after;
  }

  #usable(digest: string | null): KeyPair | undefined {
    return digest === null || this.#refused.has(digest)
      ? undefined
      : this.#supply?.pairs.get(digest);
  }

  #count(counted: Counted): Running {
    const { pid, version, mark, table, skipped } = counted;
    const unchecked = this.#routes().flatMap(({ route }) =>
      route.isChecked === false ? routeName(route) : [],
    );
    this.#counter.take(pid, table, performance.now(), new Set(unchecked));
    this.#parts.accessLog.noteSkipped(this.#counter.takeSkipped(skipped));
    return { pid, version, mark };
  }

  /** The ids of those that the rows name. Their routes would be closed. */
  #lackingSecrets(plan: Plan | null | undefined): readonly string[] {
    if (!plan) return [];
    return this.#routes()
      .flatMap(({ job, route }) => (route.password ? secretId(job, route.password) : []))
      .filter((id) => plan.guards?.secrets.some((each) => each.id === id) !== true);
  }

  /** Without a plan, only HAProxy knows the guards of stopped services. */
  #routing(plan: Plan | undefined): Routing {
    const known =
      plan === undefined
        ? this.#process?.maps.guards
        : new Map(plan.guards?.routes.map(guardEntry));
    const { directory, silent } = this.#parts.overlay;
    return routingOf(directory, silent, known, this.#pools.sickOf);
  }

  /** Takes over the HAProxy that runs, if there is one. One that does not answer is killed. */
  async #adopt(): Promise<void> {
    const { folder, log } = this.#parts;
    // Keys must not go to a socket that another user has put there.
    makeOwnFolder(folder);
    try {
      await retireOthers(folder);
      if (!(await this.#admin.hasAllMaps())) {
        // A HAProxy from before 0.4.0 serves until its successor can have all routes.
        this.#keepsOlder = this.plan === undefined || this.#rows === null;
        if (!this.#keepsOlder) await endHaproxy(folder, "finish");
        return;
      }
      const running = this.#count(await this.#admin.counted());
      const maps = await this.#admin.maps();
      for (const key of maps.node.keys())
        if (key.startsWith(HEADER_KEY)) this.#headerNames.add(key.slice(HEADER_KEY.length));
      this.#backends = Math.max(this.#backends, Number(maps.node.get("backends") ?? 0));
      await this.#pools.adopt();
      await this.#receiver.listen().catch((error: unknown) => {
        log(`The access log gets no requests: ${messageOf(error)}`);
      });
      const unwatch = await this.#admin.watch(() => {
        this.#forget();
        void this.#rounds.now();
      });
      this.#process = { ...running, maps, unwatch };
    } catch (error) {
      if (this.#problem === null) log(`${messageOf(error)}, so the node starts it anew`);
      await endHaproxy(folder, "kill");
    }
  }

  #forget(): void {
    if (this.#process !== null) this.#checkAtMs = this.#startedMs + RESTART_MS;
    this.#process?.unwatch();
    this.#process = null;
  }

  #note(problem: IngressProblem | null): void {
    if (problem !== null && problem.message !== this.#problem?.message)
      this.#parts.log(`The proxy fails: ${problem.message}. ${problem.hint}`);
    this.#problem = problem;
  }
}

function yieldedProblem(port: string, program: string): IngressProblem {
  return {
    message: `Port ${Number.parseInt(port, 10)} is taken by ${program}, or was when the proxy last tried`,
    hint: "Stop it and run `orch ingress enable` again. That command also has --label to keep this node out, and --http-port and --https-port.",
  };
}

function nodeEntries(
  { isHealthy, thumbprint, routes = [] }: Plan,
  headerNames: ReadonlySet<string>,
  backends: number,
): Maps["node"] {
  const health = isHealthy ? "up" : "down";
  const headers = Object.fromEntries([...headerNames].map((name) => [HEADER_KEY + name, "1"]));
  const all = { health, thumbprint: thumbprint ?? "none", backends: String(backends), ...headers };
  const declared = routes.map((route) => [DECLARED_KEY + prefixOf(route), "1"] as const);
  return renewed(new Map([...Object.entries(all), ...declared]));
}

function unusualHeaders({ headers = {} }: Route): readonly string[] {
  return Object.keys(headers).filter((name) => !USUAL_HEADERS.includes(name));
}

function renewed(node: Maps["node"]): Maps["node"] {
  const untilS = (Math.floor(Date.now() / 1_000 / HEALTHY_S) + 2) * HEALTHY_S;
  return new Map(node).set("until", String(untilS));
}
