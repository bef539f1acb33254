import { existsSync } from "node:fs";
import { readFile, rm, writeFile } from "node:fs/promises";
import { isIPv4 } from "node:net";
import { basename, join } from "node:path";
import type { FloatingView, IngressProblem } from "../../../../contract/ingress.ts";
import { Repeated } from "../../../../io/repeated.ts";
import { messageOf } from "../../../../lib/errors.ts";
import { makeOwnFolder } from "../../../../runtime/file-store.ts";
import { hasProgram, run } from "../../overlay/command.ts";
import { whyTooOld } from "../../programs/versions.ts";
import { proxyFolder } from "../haproxy/process.ts";
import type { Plan } from "../plan.ts";
import {
  configText,
  ELECTION_MS,
  endKeepalived,
  runsWith,
  setLease,
  setRank,
  startKeepalived,
} from "./keepalived.ts";
import { deviceOf, hasAddress, hostRoute, leaveGently } from "./network.ts";
import { Ranking, RANKS } from "./rank.ts";
import { knock } from "../../overlay/tunnel/probes.ts";

const ROUND_MS = 1_000;
/** How often the node looks again for the address's network. */
const DEVICE_MS = 10_000;
/** `restart` covers an upgrade on a slow machine. */
const LEASE_S = { usual: 5, restart: 60 } as const;
/** If nobody answers at the address for this long, a degraded node is better than none. */
const ABSTAIN_MS = 8_000;

interface Parts {
  readonly dataDir: string;
  /** The node's address for published ports. */
  readonly publish: string;
  readonly proxy: {
    /** Undefined until a log holder has answered. An address that is in place then stays. */
    readonly plan: Plan | null | undefined;
    reload(): Promise<void>;
  };
  readonly isServing: () => Promise<boolean>;
  readonly hasManager: () => boolean;
  readonly log: (line: string) => void;
}

export function addressFolder(dataDir: string): string {
  return `${proxyFolder(dataDir)}-address`;
}

/** Ends keepalived, and takes the address off the machine even if keepalived was killed. */
export async function removeAddress(folder: string): Promise<void> {
  if (!existsSync(folder)) return;
  await endKeepalived(folder);
  const [route, device] = (await placeIn(folder)).split(" ");
  if (route && device) await run("ip", ["address", "del", route, "dev", device]).catch(() => "");
  await rm(folder, { recursive: true, force: true });
}

/** The address and the interface for which the folder was made. */
function placeIn(folder: string): Promise<string> {
  return readFile(join(folder, "place"), "utf8").catch(() => "");
}

/**
 * This node's part in the floating address. On a shared network, it tells keepalived how fit the
 * node is. At a provider, the node only has to accept what is routed to it.
 */
export class FloatingAddress {
  readonly #parts: Parts;
  readonly #folder: string;
  readonly #rounds: Repeated = new Repeated(() => this.#round());
  readonly #ranking: Ranking = new Ranking();
  #found: { address: string; device: string | null; untilMs: number } | null = null;
  #problem: IngressProblem | null = null;
  #rank: number | null = null;
  #electedAtMs = 0;
  /** The last round in which the machine did not have the address. */
  #lackedAtMs = -Infinity;
  #answeredAtMs = -Infinity;
  #isStopping = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#folder = addressFolder(parts.dataDir);
  }

  /** Call this when the plan has changed. */
  follow(): Promise<void> {
    return this.#rounds.now();
  }

  /** The interface on which keepalived must hear the other proxies over IPv4, if any. */
  get vrrpDevice(): string | null {
    const { address = "", hasHook } = this.#parts.proxy.plan ?? {};
    return isIPv4(address) && !hasHook ? (this.#found?.device ?? null) : null;
  }

  report(): FloatingView | undefined {
    const { address, hasHook: isRouted } = this.#parts.proxy.plan ?? {};
    const problem = this.#problem;
    if (address === undefined) return undefined;
    if (!isRouted && hasAddress(address)) return { state: "holds", problem };
    if (problem !== null) return { state: "failing", problem };
    if (!isRouted && this.#found?.device === null) return { state: "elsewhere", problem };
    return { state: performance.now() < this.#electedAtMs ? "starting" : "ready", problem };
  }

  /** A node that restarts keeps the address. One that stops leaves it to any other proxy. */
  async stop(isRestart: boolean): Promise<void> {
    this.#isStopping = !isRestart;
    await this.#rounds.now();
    this.#rounds.stop();
    await this.#rounds.now();
    // A long lease on another node would pull the address there while the manager is away.
    const keeps = this.report()?.state === "holds" && this.#parts.hasManager();
    if (keeps || !isRestart)
      await setLease(this.#folder, isRestart ? LEASE_S.restart : 0).catch(() => undefined);
  }

  async close(isForGood: boolean): Promise<void> {
    this.#rounds.stop();
    await this.#rounds.now();
    if (isForGood) await removeAddress(this.#folder);
  }

  async #round(): Promise<number> {
    const { plan } = this.#parts.proxy;
    const problem = await this.#tend(plan).catch((error: unknown) => ({
      message: messageOf(error),
      hint: "The node must run as root. It tries again by itself.",
    }));
    if (problem !== null && problem.message !== this.#problem?.message)
      this.#parts.log(`The node cannot take the floating address: ${problem.message}`);
    this.#problem = problem;
    return plan?.address === undefined ? Infinity : ROUND_MS;
  }

  async #tend(plan: Plan | null | undefined): Promise<IngressProblem | null> {
    if (plan === undefined) return null;
    const { address, hasHook: isRouted } = plan ?? {};
    const isReachable = ["0.0.0.0", "::"].includes(this.#parts.publish);
    const device = address && isReachable && (isRouted ? "lo" : await this.#deviceOf(address));
    const place = device ? `${hostRoute(address)} ${device}` : "";
    if (place === "" || place !== (await placeIn(this.#folder))) {
      await removeAddress(this.#folder);
      this.#rank = null;
    }
    if (address !== undefined && !isReachable) {
      const message = `Its proxy listens only on ${this.#parts.publish}`;
      return { message, hint: "Start the node without --publish." };
    }
    if (!device || !plan) return null;
    if (!existsSync(this.#folder)) {
      makeOwnFolder(this.#folder);
      await writeFile(join(this.#folder, "place"), place);
    }
    if (!isRouted) return this.#announce(address, device, plan);
    if (!hasAddress(address)) await run("ip", ["address", "add", hostRoute(address), "dev", "lo"]);
    return null;
  }

  async #deviceOf(address: string): Promise<string | null> {
    const old = this.#found?.address === address ? this.#found : null;
    if (old !== null && performance.now() < old.untilMs) return old.device;
    // A link that is down has no routes, and keepalived waits for it.
    const device = (await deviceOf(address)) ?? old?.device ?? null;
    this.#found = { address, device, untilMs: performance.now() + DEVICE_MS };
    return device;
  }

  /** Whether another machine has lately accepted a connection at the address. Tries again. */
  #isServedElsewhere(host: string, port: number): boolean {
    if (hasAddress(host)) return false;
    void knock({ host, port }).then((outcome) => {
      if (outcome === "accepted") this.#answeredAtMs = performance.now();
    });
    return performance.now() - this.#answeredAtMs < ABSTAIN_MS;
  }

  async #announce(
    address: string,
    device: string,
    { isHealthy, hasHeir, isDegraded, settings }: Plan,
  ): Promise<IngressProblem | null> {
    const [{ isServing, hasManager, proxy, log }, folder] = [this.#parts, this.#folder];
    const rank = this.#ranking.after(await isServing(), isHealthy && !this.#isStopping);
    if (rank === RANKS.failing || this.#isStopping) await setLease(folder, 0);
    else if (hasManager()) await setLease(folder, LEASE_S.usual);
    if (rank !== this.#rank) await setRank(folder, rank);
    const isLeaving = this.#rank === RANKS.serving && rank === RANKS.drained;
    this.#rank = rank;
    if (!hasAddress(address)) this.#lackedAtMs = performance.now();
    else if (isLeaving && hasHeir) {
      const heldMs = (): number => performance.now() - this.#lackedAtMs;
      await leaveGently(address, basename(folder).replaceAll("-", "_"), heldMs, {
        closeConnections: () => proxy.reload(),
        leave: () => endKeepalived(folder),
      });
      log(`The node has handed over the floating address ${address}`);
    }
    const config = configText(folder, address, device);
    const isRunning = await runsWith(folder, config);
    // On a bad link it would miss the holder's adverts, and take the address again and again.
    if (isDegraded && this.#isServedElsewhere(address, settings.httpsPort)) {
      if (isRunning) await endKeepalived(folder);
      return null;
    }
    if (isRunning) return null;
    if (!hasProgram("keepalived")) {
      const hint = "Run `orch ingress enable --install`, or install it there. orch then starts it.";
      return { message: "The program keepalived is not installed", hint };
    }
    const tooOld = await whyTooOld("keepalived");
    if (tooOld !== null) return { message: tooOld.message, hint: tooOld.hint };
    await endKeepalived(folder);
    await startKeepalived(folder, config);
    this.#electedAtMs = performance.now() + ELECTION_MS;
    return null;
  }
}
