import type { DoctorView, Finding, FindingView } from "../../contract/doctor.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";
import { versionFolder } from "../../runtime/layout.ts";
import { findingLines } from "../../runtime/local/doctor-report.ts";
import {
  APT_IS_BUSY,
  APT_WAIT_TEXT,
  installScript,
  PATIENTLY,
} from "../../runtime/install-script.ts";
import { commandOf, type Family, familyOf, howToGet, type Program } from "../../lib/programs.ts";
import { parseAnswer } from "../boundary.ts";
import { needsKeepalived } from "../ingress/failover.ts";
import { choosesLabels } from "../ingress/proxy-nodes.ts";
import type { Cluster } from "./cluster.ts";
import type { Dialog } from "./dialog.ts";
import { chooseDoor, doorsOf } from "./join-address.ts";
import type { Finished, RootShell } from "./root-shell.ts";
import { scriptFault } from "./script-fault.ts";
import { IN_TURN, KNOCK, LAUNCHERS, RECEIVE, SURVEY } from "./scripts.ts";
import type { Supply } from "./supply.ts";
import { alreadyFull, nodeNamedIn, placementOf, placeWorker } from "./workers.ts";

/** What the user has asked for. It is the same for all machines. */
export interface Wishes {
  readonly supply: Supply;
  readonly dialog: Dialog;
  readonly installDocker: boolean;
  readonly force: boolean;
  readonly isWorker: boolean;
  /** Flags for `orch node init` and `orch node join`. */
  readonly settings: readonly string[];
}

export type Outcome = "created" | "joined" | "started" | "unchanged";

/** A machine that is to become a node. Each method throws OrchError. */
export class Machine {
  readonly shell: RootShell;
  readonly #wishes: Wishes;
  readonly #facts: ReadonlyMap<string, string>;
  /** The path of the machine's orch; empty if it has none. */
  #orch: string;
  #isWorker = false;

  /** Changes nothing on the machine. */
  static async survey(shell: RootShell, wishes: Wishes): Promise<Machine> {
    const { stdout } = await shell.run(SURVEY);
    const pairs = [...stdout.matchAll(/^(\w+)=(.+)$/gm)];
    return new Machine(shell, wishes, new Map(pairs.map(([, key = "", is = ""]) => [key, is])));
  }

  private constructor(shell: RootShell, wishes: Wishes, facts: ReadonlyMap<string, string>) {
    this.shell = shell;
    this.#wishes = wishes;
    this.#facts = facts;
    this.#orch = facts.get("orch") ?? "";
  }

  /** Whether the machine belonged to a cluster when it was surveyed. */
  get holdsNode(): boolean {
    return this.#facts.has("node");
  }

  /** Whether `add` has found or made a worker. */
  get isWorker(): boolean {
    return this.#isWorker;
  }

  /** Runs a command of orch on the machine with `--json`, and returns its result as JSON. */
  async ask(...words: readonly string[]): Promise<string> {
    const done = await this.shell.run('exec "$@"', [this.#orch || "orch", "--json", ...words]);
    if (/^[[{]/.test(done.stdout)) return done.stdout;
    throw this.#failure(`run \`orch ${words.slice(0, 2).join(" ")}\``, done);
  }

  /**
   * Makes the machine a running member of `cluster`. If that is null, it keeps the cluster that it
   * has, or creates one.
   */
  async add(cluster: Cluster | null): Promise<Outcome> {
    if (this.holdsNode && this.#wishes.settings.length > 0)
      this.#wishes.dialog.note(
        `Warning: ${this.shell.name} has a node, which keeps its settings. Change them there with \`orch node start --service\`.`,
      );
    if (this.holdsNode && (await this.#runsIn(cluster))) {
      if (this.#wishes.isWorker) throw alreadyFull(this.shell.name);
      return "unchanged";
    }
    if (!this.#facts.has("systemd")) {
      const message = `${this.shell.name} does not run systemd, which starts a node at boot`;
      const hint = "Install orch there by hand, and let its init system run `orch node start`.";
      throw new OrchError(fault("invalid", message, hint));
    }
    const peer = cluster === null ? null : await this.#findPeer(cluster);
    // Only `orch cluster upgrade` changes the version of a member.
    if (!this.holdsNode || this.#orch === "") await this.#install(cluster);
    if (!this.holdsNode) await this.#mend();
    if (!this.holdsNode && !this.#wishes.isWorker && willBeProxy(cluster, this.#wishes.settings)) {
      await this.#provide("haproxy");
      if (needsKeepalived(cluster?.ingress?.failover)) await this.#provide("keepalived");
    }
    const entering = peer === null ? "creating the cluster" : `joining at ${peer}`;
    this.#show(this.holdsNode ? "starting its node" : entering);
    const words = peer === null ? ["init"] : ["join", peer, "--token", "-"];
    const settings = this.holdsNode ? [] : this.#wishes.settings;
    const token = this.holdsNode ? cluster?.safeToken : cluster?.token;
    const done = await this.shell.run(
      // The output of `init` has the token.
      `${IN_TURN}${peer === null ? " >/dev/null" : ""}`,
      [this.#orch, "node", ...words, "--service", ...settings],
      Buffer.from(`${token ?? ""}\n`),
    );
    if (done.code !== 0) throw this.#failure("start the node", done);
    if (cluster === null) return this.holdsNode ? "started" : "created";
    if (this.holdsNode) return this.#recognise(cluster, done);
    this.#isWorker = this.#wishes.isWorker;
    if (this.#isWorker) await placeWorker(this.shell.name, cluster, settings, done);
    return "joined";
  }

  /** A worker does not answer `#runsIn`, so only its start tells what it is. */
  #recognise({ nodes }: Cluster, start: Finished): Outcome {
    const node = nodeNamedIn(start, nodes);
    this.#isWorker = node?.worker !== undefined;
    if (this.#wishes.isWorker && !this.#isWorker) throw alreadyFull(this.shell.name);
    return this.#isWorker && node?.status !== "down" ? "unchanged" : "started";
  }

  /** False if the node does not answer. `orch node join` then checks its cluster. */
  async #runsIn(cluster: Cluster | null): Promise<boolean> {
    const words = ["cluster", "status", "--quiet", "--timeout=5s"];
    const { code, stdout: id } = await this.shell.run('exec "$@"', [this.#orch, ...words]);
    if (code !== 0 || cluster === null || id === cluster.id) return code === 0;
    const message = `${this.shell.name} is a member of another cluster, ${id}`;
    const hint =
      "To give up its node, run `orch node leave` and `orch node uninstall --delete-data` there.";
    throw new OrchError(fault("already-initialized", message, hint, { cluster: id }));
  }

  async #findPeer({ nodes, sshHosts }: Cluster): Promise<string> {
    this.#show("looking for a way to the cluster");
    const doors = doorsOf(nodes, sshHosts);
    const words = doors.flatMap(({ host, port }) => [host, String(port)]);
    const { stdout } = await this.shell.run(KNOCK, words);
    const peer = chooseDoor(this.shell.name, doors, nodes, stdout);
    if (typeof peer === "string") return peer;
    throw new OrchError(peer);
  }

  async #install(cluster: Cluster | null): Promise<void> {
    const { name } = this.shell;
    this.#show("preparing the package");
    const processor = this.#facts.get("processor") ?? "unknown";
    const parcel = await this.#wishes.supply.for(name, processor, this.#facts.has("apt"));
    const { kind, version, sha256, bytes } = parcel;
    const others = new Set(cluster?.nodes.flatMap((node) => node.version ?? []));
    if (others.size > 0 && !others.has(version))
      this.#wishes.dialog.note(
        `Warning: ${name} gets orch ${version}, but the cluster runs ${listInWords([...others])}.`,
      );
    const isOnPath = this.#orch !== "";
    this.#orch = LAUNCHERS[kind];
    const found = await this.ask("version")
      .then(parseAnswer<{ version: string; build: string }>)
      .catch(() => null);
    if (isOnPath && `${found?.version}+${found?.build}` === version) return;
    if (kind === "archive" && !this.#facts.has("tar")) await this.#provide("tar");
    // Node.js does not start without this library. The Debian package depends on it.
    if (kind === "archive" && !this.#facts.has("libatomic") && this.#family !== null) {
      const command = commandOf(this.#family, ["libatomic1"]);
      const added = await this.#runPatiently(command);
      if (added.code !== 0) throw this.#failure(`run \`${command}\``, added);
    }
    const onSent = (doneBytes: number): void => {
      if (doneBytes === bytes.length) return this.#show(`installing orch ${version}`);
      const text = `sending orch ${version}`;
      this.#wishes.dialog.set({ key: name, text, doneBytes, totalBytes: bytes.length });
    };
    const words = [kind, sha256, versionFolder(version, sha256)];
    const done = await this.shell.run(RECEIVE, words, bytes, onSent);
    if (done.code !== 0) throw this.#failure("install orch", done);
  }

  /** Runs `orch doctor`, and those of its commands that install something, until none is left. */
  async #mend(): Promise<void> {
    const { settings, force, dialog } = this.#wishes;
    const tried = new Set<string>();
    let mayAddDocker: boolean | null = null;
    for (;;) {
      this.#show("checking the machine");
      const done = await this.shell.run(IN_TURN, [this.#orch, "doctor", "--json", ...settings]);
      if (!done.stdout.startsWith("{")) throw this.#failure("run `orch doctor`", done);
      const view = parseAnswer<DoctorView>(done.stdout);
      // Another command has made the machine a member in the meantime.
      if (view.scope === "cluster") return;
      // A node that has left its cluster is about to join again.
      const findings = view.findings.filter(({ fix }) => !fix?.startsWith("orch node rejoin"));
      const problems = findings.filter(({ severity }) => severity === "problem");
      const lacksDocker = !this.#facts.has("engine") && findings.some(isEngineProblem);
      if (lacksDocker) mayAddDocker ??= await this.#offerDocker();
      // Docker would not start without these.
      const modules = problems.find(({ fix }) => fix === this.#family?.addModules);
      const addsDocker = mayAddDocker === true && modules === undefined;
      const fixes = findings.flatMap((finding) =>
        isLack(finding) || finding === modules || (addsDocker && isOfDocker(finding))
          ? (finding.fix ?? [])
          : [],
      );
      const fresh = fixes.filter((fix) => !tried.has(fix));
      for (const fix of fresh) {
        tried.add(fix);
        const fixed = await this.#runPatiently(fix);
        // For the modules, the doctor knows another remedy.
        if (fixed.code !== 0 && !force && fix !== modules?.fix)
          throw this.#failure(`run \`${fix}\``, fixed);
      }
      if (fresh.length > 0) continue;
      if (problems.length > 0 && !force)
        throw this.#unfit(problems, lacksDocker && mayAddDocker === false);
      const place = ` on ${this.shell.name}`;
      for (const line of findings.flatMap((each) => findingLines(each, place))) dialog.note(line);
      return;
    }
  }

  /** Installs a program unless the machine has it. */
  async #provide(program: Program): Promise<void> {
    const family = this.#family;
    if (family === null) {
      const warning = `Warning: orch does not know the distribution of ${this.shell.name}. If ${program} is missing there, install it.`;
      return this.#wishes.dialog.note(warning);
    }
    const done = await this.#change(`installing ${program}`, installScript(program, family));
    if (done.code === 0) return;
    const failure = this.#failure(`install ${program}`, done);
    const hint = `${failure.fault.hint} ${howToGet(program, family)}`;
    if (!this.#wishes.force) throw new OrchError({ ...failure.fault, hint });
    this.#wishes.dialog.note(`Warning: ${failure.message}`);
  }

  #runPatiently(command: string): Promise<Finished> {
    const doing = `running ${command.replace("apt-get update && ", "")}`;
    return this.#change(doing, `${PATIENTLY}\npatiently sh -c "$1"`, command);
  }

  /** Runs a script that may have to wait for apt. Its output is seen only when it has ended. */
  async #change(doing: string, script: string, ...words: readonly string[]): Promise<Finished> {
    const isBusy = (await this.shell.run(APT_IS_BUSY)).code === 0;
    this.#show(isBusy ? `${APT_WAIT_TEXT}, then ${doing}` : doing);
    return this.shell.run(IN_TURN, ["sh", "-c", script, "sh", ...words]);
  }

  get #family(): Family | null {
    return familyOf([...this.#facts].map((pair) => pair.join("=")).join("\n"));
  }

  async #offerDocker(): Promise<boolean> {
    const { installDocker, dialog } = this.#wishes;
    if (installDocker || !dialog.canAsk) return installDocker;
    const source = this.#family?.beforeDocker ? "Docker's own repository" : "the distribution";
    const question = `${this.shell.name} has no Docker. Install it from ${source}? [y/N] `;
    return /^y(es)?$/i.test((await dialog.ask(question, "shown")).trim());
  }

  #unfit(problems: readonly FindingView[], lacksDocker: boolean): OrchError {
    const lines = problems.flatMap((finding) => findingLines(finding));
    const message = [`${this.shell.name} is not ready to be a node`, ...lines].join("\n");
    const hint = lacksDocker
      ? "To install Docker, add --install-docker."
      : "Mend this on the machine, and run the command again. --force adds it anyway.";
    return new OrchError(fault("invalid", message, hint, { findings: problems }));
  }

  #failure(doing: string, done: Finished): OrchError {
    return new OrchError(scriptFault(`Cannot ${doing} on ${this.shell.name}`, done));
  }

  #show(text: string): void {
    this.#wishes.dialog.set({ key: this.shell.name, text });
  }
}

/** `settings` are the flags of the new node, which give its labels. */
function willBeProxy(cluster: Cluster | null, settings: readonly string[]): boolean {
  if (cluster?.ingress?.settings?.isEnabled !== true) return false;
  return choosesLabels(cluster.ingress.settings, placementOf(settings).labels);
}

/** A program that orch needs is missing. A new kernel would need a reboot, so it does not count. */
function isLack({ check, fix }: Finding): boolean {
  return check === "tools" || (check === "kernel" && fix?.endsWith(" wireguard-go") === true);
}

function isEngineProblem({ check, severity }: Finding): boolean {
  return check === "engine" && severity === "problem";
}

function isOfDocker(finding: Finding): boolean {
  return isEngineProblem(finding) || finding.fix === "systemctl enable docker";
}
