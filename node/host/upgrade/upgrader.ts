import { createWriteStream, existsSync, statfsSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { z } from "zod";
import { nodeSchema } from "../../../contract/nodes.ts";
import {
  isBusy,
  isPreparing,
  nodeUpgradeSchema,
  type NodeUpgradeView,
  type UpgradeOrder,
  upgradeOrderSchema,
} from "../../../contract/upgrade.ts";
import { type Fault, fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { launcherFile, orchVersion, sourceTime } from "../../../runtime/installation.ts";
import type { Inspector } from "../../api/backend.ts";
import type { Artifacts } from "../../features/artifacts/artifacts.ts";
import type { LocalNode } from "../../local-node.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Asker } from "../../network/peers/request.ts";
import { currentUnit, hasSystemd, isUnderOwnUnit } from "../systemd/systemd.ts";
import { pathsOf } from "../systemd/unit.ts";
import { readFormat } from "../../storage/format-file.ts";
import {
  type Attempt,
  dismissInstaller,
  FILES,
  installerState,
  isDecided,
  NEW_PACKAGE,
  OLD_COPY,
  readAttempt,
  startInstaller,
  UPGRADE_FOLDER,
  writeAttempt,
} from "../systemd/upgrade-attempt.ts";
import { METHODS } from "./methods.ts";
import { type BuildFacts, buildOf, run } from "../systemd/programs.ts";
import { kindOf, unfitBuild, unsafeMoment } from "./rules.ts";

/**
 * Without an order, this only asks. Every full member may send it, because it passes on the
 * requests of its own users, and can run a task as root. No other node may (decision 0085).
 */
export const UPGRADE = {
  schema: z.object({ kind: z.literal("upgrade"), order: upgradeOrderSchema.nullable() }),
  answer: nodeUpgradeSchema,
} as const;

/** The package, the new version, and two copies of the old one. */
const NEEDED_MB = 600;
const FETCH_MS = 1_800_000;
/** A package that nobody installs is deleted after this time. */
const KEEP_MS = 3_600_000;
const HOLDERS_MS = 5_000;
const ROOT = resolve(launcherFile(), "../..");

/** An upgrade before the installer has it. A restart of the node forgets it. */
interface Preparation {
  readonly order: UpgradeOrder;
  phase: "fetching" | "checking" | "prepared" | "refused" | "installing";
  doneBytes: number;
  fault: Fault | null;
  result: { readonly staged: string; readonly build: BuildFacts } | null;
}

/** The node's part of `orch cluster upgrade`: it prepares an attempt, and starts the installer. */
export class Upgrader {
  readonly #local: Pick<LocalNode, "node" | "request">;
  readonly #dataDir: string;
  readonly #artifacts: Pick<Artifacts, "withFile">;
  readonly #asker: Asker<z.infer<typeof UPGRADE.schema>, NodeUpgradeView>;
  #preparation: Preparation | null = null;
  /** The removal of earlier files, for which a preparation waits. */
  #cleared: Promise<unknown>;

  constructor(
    peers: Peers,
    local: Pick<LocalNode, "node" | "request">,
    dataDir: string,
    artifacts: Pick<Artifacts, "withFile">,
  ) {
    this.#local = local;
    this.#dataDir = resolve(dataDir);
    this.#artifacts = artifacts;
    this.#asker = peers.question(UPGRADE, async ({ order }) => {
      if (order !== null) await this.#take(order);
      return this.#view();
    });
    this.#cleared = this.#resume().catch(() => undefined);
  }

  /** Asks any node, this one included. Throws OrchError. */
  readonly ask: Inspector["askUpgrade"] = (node, order, leftMs) =>
    this.#asker.one(node, { kind: "upgrade", order }, AbortSignal.timeout(leftMs));

  /** The machine may have stopped while an attempt began or ended. */
  async #resume(): Promise<void> {
    if (this.#installation().kind === "manual") return;
    const attempt = installerState() === "present" ? readAttempt() : null;
    if (attempt === null || isDecided(attempt)) await dismissInstaller();
    else if (attempt.phase === "ordered") await startInstaller();
  }

  #installation(): NodeUpgradeView["installation"] {
    const has = (path: string): boolean => existsSync(join(ROOT, path));
    const found = kindOf({
      root: ROOT,
      form: has("cli/main.ts") ? "checkout" : ROOT.includes("/node_modules/") ? "npm" : "package",
      launcher: unitLauncher(),
    });
    if ("kind" in found && installerState() !== "masked") return found;
    const why =
      "kind" in found
        ? { reason: "the unit orch-upgrade is masked there", optedOut: found.kind }
        : { ...found, optedOut: null };
    const canBeService = hasSystemd() && isRoot();
    return { kind: "manual", ...why, dataDir: this.#dataDir, canBeService };
  }

  #view(): NodeUpgradeView {
    const installation = this.#installation();
    const architecture = process.arch === "x64" ? "amd64" : process.arch;
    const build = { running: orchVersion(), sourceTime: sourceTime() };
    const facts = { ...build, architecture, installation, doneBytes: 0 };
    if (this.#preparation !== null) {
      const { order, phase, doneBytes, fault: reason } = this.#preparation;
      return { ...facts, phase, target: order.version, doneBytes, fault: reason };
    }
    const attempt = installation.kind === "manual" ? null : readAttempt();
    if (attempt === null) return { ...facts, phase: "idle", target: null, fault: null };
    return { ...facts, phase: phaseOf(attempt), target: attempt.target, fault: attempt.fault };
  }

  /** An order that is being carried out, or has been, changes nothing. So it can be repeated. */
  async #take(order: UpgradeOrder): Promise<void> {
    const { installation, phase, target, running } = this.#view();
    const { name } = this.#local.node.local();
    if (installation.kind === "manual")
      throw conflict(`Node ${name} cannot upgrade itself, because ${installation.reason}`, "");
    if (isBusy(phase) || isPreparing(phase)) {
      if (target === order.version) return;
      throw conflict(`Node ${name} is being upgraded to ${target}`, "Wait until that has ended.");
    }
    if (running === order.version) return;
    const known = this.#preparation?.order.artifact === order.artifact ? this.#preparation : null;
    if (order.step === "install") {
      if (known?.result) return this.#install(installation.kind, known, known.result, order);
      const hint = "Another upgrade may be under way. Run the command again when it has ended.";
      throw conflict(`Node ${name} has not prepared this package`, hint);
    }
    if (known?.phase === "prepared") return;
    this.#discard(installation.kind);
    const next: Preparation = { order, phase: "fetching", doneBytes: 0, fault: null, result: null };
    this.#preparation = next;
    void this.#prepare(installation.kind, next);
  }

  /** Changes nothing that runs, and never throws. */
  async #prepare(kind: Attempt["kind"], preparation: Preparation): Promise<void> {
    const { artifact, version } = preparation.order;
    const method = METHODS[kind];
    try {
      await this.#cleared;
      await mkdir(FILES, { recursive: true, mode: 0o700 });
      for (const folder of [UPGRADE_FOLDER, method.home]) refuseFullDisk(folder);
      await this.#artifacts.withFile(
        artifact,
        AbortSignal.timeout(FETCH_MS),
        ({ doneBytes }) => void (preparation.doneBytes = doneBytes),
        (bytes) => pipeline(bytes, createWriteStream(NEW_PACKAGE)),
      );
      preparation.phase = "checking";
      preparation.result = await method.stage(version, artifact.replace("sha256:", ""));
      this.#refuseUnfit(preparation.result.build, version);
      await method.keepOld(ROOT);
      await refuseOtherFiles();
      await run("sync", "-f", FILES);
      preparation.phase = "prepared";
      setTimeout(() => {
        if (this.#preparation === preparation && preparation.phase === "prepared")
          this.#discard(kind);
      }, KEEP_MS).unref();
    } catch (error) {
      const message = `The package cannot be prepared: ${messageOf(error)}`;
      const reason = error instanceof OrchError ? error.fault : fault("invalid", message, "");
      this.#discard(kind);
      this.#preparation = { ...preparation, phase: "refused", fault: reason, result: null };
    }
  }

  #discard(kind: Attempt["kind"]): void {
    const staged = this.#preparation?.result?.staged;
    this.#preparation = null;
    this.#cleared = this.#cleared
      .then(() => rm(FILES, { recursive: true, force: true }))
      .then(() => staged && METHODS[kind].tidy(staged, false))
      .catch(() => undefined);
  }

  #refuseUnfit(build: BuildFacts, version: string): void {
    const { featureLevel } = this.#local.node;
    const unfit = unfitBuild(build, {
      version,
      featureLevel,
      dataFormat: readFormat(this.#dataDir),
    });
    if (unfit !== null) throw new OrchError(unfit);
  }

  async #install(
    kind: Attempt["kind"],
    preparation: Preparation,
    { staged, build }: NonNullable<Preparation["result"]>,
    { version, startMs }: UpgradeOrder,
  ): Promise<void> {
    if (preparation.phase !== "prepared") return;
    // From here on, other nodes learn that this one is busy.
    preparation.phase = "installing";
    try {
      this.#refuseUnfit(build, version);
      await this.#refuseUnsafeMoment();
    } catch (error) {
      preparation.phase = "prepared";
      throw error;
    }
    try {
      const places = { staged, launcher: unitLauncher() ?? "", dataDir: this.#dataDir };
      await writeAttempt({
        phase: "ordered",
        kind,
        target: version,
        ...places,
        startMs,
        fault: null,
      });
      await startInstaller();
    } catch (error) {
      await dismissInstaller().catch(() => undefined);
      throw conflict(`The installer did not start: ${messageOf(error)}`, "");
    } finally {
      this.#preparation = null;
    }
  }

  async #refuseUnsafeMoment(): Promise<void> {
    // A worker may not ask the log holders, and its restart cannot end the quorum.
    if (this.#local.node.isWorker) return;
    const read = { kind: "read", query: { kind: "nodes" }, stale: false } as const;
    const response = await this.#local.request(read, HOLDERS_MS);
    if (response.kind === "refused") throw new OrchError(response.fault);
    const { id } = this.#local.node.local();
    const nodes = z.array(nodeSchema).parse(response.body);
    const asked = nodes
      .filter((node) => node.holdsLog && node.id !== id)
      .map(async (node) => ({
        node,
        answer: await this.ask(node, null, HOLDERS_MS).catch(() => "silent" as const),
      }));
    const unsafe = unsafeMoment(await Promise.all(asked));
    if (unsafe !== null) throw new OrchError(unsafe);
  }
}

function unitLauncher(): string | null {
  return isUnderOwnUnit() && isRoot() ? (pathsOf(currentUnit() ?? "")?.launcher ?? null) : null;
}

function phaseOf(attempt: Attempt): NodeUpgradeView["phase"] {
  const { phase } = attempt;
  if (installerState() !== "present")
    return phase !== "ordered" && isDecided(attempt) ? phase : "idle";
  if (isDecided(attempt)) return "finishing";
  return phase === "ordered" ? "installing" : phase;
}

function refuseFullDisk(folder: string): void {
  const { bavail, bsize } = statfsSync(folder);
  const freeMb = Math.floor((bavail * bsize) / 1e6);
  if (freeMb >= NEEDED_MB) return;
  const message = `The disk of ${folder} has ${freeMb} MB free, but an upgrade needs ${NEEDED_MB} MB`;
  throw new OrchError(fault("data-unwritable", message, "Free some space there."));
}

/** The way back must lead to the version that is known to work, and the installer must run. */
async function refuseOtherFiles(): Promise<void> {
  for (const launcher of [unitLauncher() ?? "", `${OLD_COPY}/bin/orch`]) {
    const { version } = await buildOf(launcher);
    if (version === orchVersion()) continue;
    const message = `The node runs ${orchVersion()}, but ${version} is installed`;
    throw conflict(message, "Run `systemctl restart orch` there.");
  }
}

function conflict(message: string, hint: string): OrchError {
  return new OrchError(fault("conflict", message, hint));
}
