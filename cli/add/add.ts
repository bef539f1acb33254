import type { DoctorView } from "../../contract/doctor.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { OpenPortView } from "../../contract/overlay.ts";
import { mapParallel } from "../../io/parallel.ts";
import { type Fault, fault, faultOf, OrchError } from "../../lib/errors.ts";
import { findingLines } from "../../runtime/local/doctor-report.ts";
import { parseAnswer } from "../boundary.ts";
import { Client } from "../client/client.ts";
import { chooseEndpoints } from "../client/endpoint.ts";
import { findEndpointSources } from "../client/endpoint-sources.ts";
import type { SshTarget } from "../ssh/target.ts";
import { askCluster, askMember, type Cluster } from "./cluster.ts";
import { type Destination, lockCreation, remember } from "./destination.ts";
import { Machine, type Outcome, type Wishes } from "./machine.ts";
import { portWarnings } from "./port-warnings.ts";
import { RootShell } from "./root-shell.ts";

export interface Named {
  /** As the user wrote it. */
  readonly name: string;
  readonly target: SshTarget;
}

export type Result =
  | { readonly machine: string; readonly outcome: Outcome | "skipped" }
  | { readonly machine: string; readonly outcome: "failed"; readonly fault: Fault };

export interface Report {
  /** The cluster's id; null if none was created. */
  readonly cluster: string | null;
  readonly context: string | null;
  readonly machines: readonly Result[];
}

/** More machines would share the line of this computer, and fill its screen. */
const AT_ONCE = 8;

const OUTCOMES: Readonly<Record<Outcome, string>> = {
  created: "created the cluster",
  joined: "joined the cluster",
  started: "is already a member, and its node runs again",
  unchanged: "is already a member",
};

/** One run of `orch node add`. A machine that fails does not hold up the others. */
export class Addition {
  readonly #to: Destination;
  readonly #wishes: Wishes;
  readonly #shells: RootShell[] = [];
  readonly #results: Result[] = [];
  /** The full members among the machines. Only they can answer for the cluster. */
  readonly #added: Machine[] = [];
  #context: string | null = null;
  #cluster: Cluster | null = null;

  constructor(to: Destination, wishes: Wishes) {
    this.#to = to;
    this.#wishes = wishes;
  }

  /** Throws OrchError if the cluster does not answer. */
  async run(named: readonly Named[], timeoutMs: number): Promise<Report> {
    const to = this.#to;
    const unlock = to.kind === "new" ? lockCreation(to.name) : null;
    const waiting: Machine[] = [];
    let cluster: Cluster | null = null;
    try {
      // ssh asks its questions on the terminal, so only one login may run at a time.
      for (const each of named)
        await this.#attempt(each.name, async () => void waiting.push(await this.#logIn(each)));
      if (to.kind !== "new") cluster = await this.#findCluster(to, timeoutMs, waiting);
      // A machine that was not reached may have a cluster already.
      else if (this.#results.length === 0) cluster = await this.#create(waiting);
    } finally {
      unlock?.();
    }
    this.#cluster = cluster;
    if (cluster !== null) await this.#join(waiting, cluster);
    for (const { shell } of cluster === null ? waiting : []) {
      this.#results.push({ machine: shell.name, outcome: "skipped" });
      this.#wishes.dialog.note(`${shell.name}: skipped, because no cluster was created`);
    }
    return { cluster: cluster?.id ?? null, context: this.#context, machines: this.#results };
  }

  /** The nodes of the cluster. Null if no machine was added, or if it does not answer now. */
  async nodes(): Promise<readonly NodeView[] | null> {
    if (this.#results.every(({ outcome }) => outcome === "failed")) return null;
    const asked =
      this.#added[0]?.ask("node", "ls").then(parseAnswer<NodeView[]>) ??
      this.#cluster?.admin.nodes();
    return (await asked?.catch(() => null)) ?? null;
  }

  close(): void {
    for (const shell of this.#shells) shell.close();
  }

  async #findCluster(
    to: Exclude<Destination, { kind: "new" }>,
    timeoutMs: number,
    named: readonly Machine[],
  ): Promise<Cluster> {
    const endpoints = chooseEndpoints(findEndpointSources(to));
    const known = endpoints.flatMap(({ host, ssh }) => (ssh ? { name: host, ...ssh } : []));
    const errand = {
      known: known.map(({ target }) => target),
      isForWorkers: this.#wishes.isWorker,
    };
    const context = to.kind === "context" ? to.context : null;
    const open = (): Client => new Client({ endpoints, timeoutMs, onConnected: () => undefined });
    if (context !== null) this.#wishes.dialog.note(`Using the context ${context.name}`);
    let failure: Fault;
    try {
      return await askCluster(open, errand);
    } catch (error) {
      failure = faultOf(error);
    }
    // A named machine may be a member that the context does not have.
    for (const machine of named.filter(({ holdsNode }) => holdsNode && !errand.isForWorkers)) {
      const cluster = await askMember(machine, errand).catch(() => null);
      if (cluster !== null && cluster.id === context?.cluster) return cluster;
    }
    // Other commands cannot give sudo a password, but this one can.
    for (const member of failure.code === "forbidden" && this.#wishes.dialog.canAsk ? known : []) {
      const cluster = await this.#logIn(member)
        .then((machine) => askMember(machine, errand))
        .catch((error: unknown) => void (failure = faultOf(error)));
      if (cluster && cluster.id === (context?.cluster ?? cluster.id)) return cluster;
    }
    const whose = context === null ? "" : ` of the context ${context.name}`;
    const message = `Nothing was added, because the cluster${whose} does not answer\n${failure.message}`;
    const hint = `${failure.hint} To create another cluster, use --new-cluster NAME.`;
    throw new OrchError(fault(failure.code, message, hint, failure.details));
  }

  async #logIn({ name, target }: Named): Promise<Machine> {
    const { dialog } = this.#wishes;
    const ask = (isAgain: boolean): Promise<string> =>
      dialog.ask(`${isAgain ? "That was wrong. " : ""}Password for sudo on ${name}: `, "hidden");
    const shell = await RootShell.open(target, name, dialog.canAsk ? ask : null);
    this.#shells.push(shell);
    return Machine.survey(shell, this.#wishes);
  }

  /** Takes one machine from `waiting`. If one has a cluster already, that is the cluster. */
  async #create(waiting: Machine[]): Promise<Cluster | null> {
    const at = waiting.findIndex(({ holdsNode }) => holdsNode);
    const [first] = waiting.splice(Math.max(at, 0), 1);
    if (first === undefined) return null;
    return this.#attempt(first.shell.name, async () => {
      const outcome = await first.add(null);
      const cluster = await askMember(first, { known: [first.shell.target], isForWorkers: false });
      this.#record(first, outcome, cluster);
      return cluster;
    });
  }

  async #join(waiting: readonly Machine[], cluster: Cluster): Promise<void> {
    await mapParallel(waiting, AT_ONCE, async (machine) => {
      await this.#attempt(machine.shell.name, async () =>
        this.#record(machine, await machine.add(cluster), cluster),
      );
    });
    if (this.#results.some(({ outcome }) => outcome === "joined")) await this.#checkPorts();
  }

  /** Only other nodes notice a provider's firewall. A node behind one works, but cannot vote. */
  async #checkPorts(): Promise<void> {
    const { dialog } = this.#wishes;
    dialog.set({ key: "cluster", text: "checking that the nodes reach each other" });
    const view = await this.#added[0]
      ?.ask("doctor")
      .then(parseAnswer<DoctorView>)
      .catch(() => null);
    dialog.finish("cluster");
    // The tunnels, which use UDP, may still be starting.
    const closed = (view?.findings ?? []).filter(({ protocol }) => protocol === "tcp");
    for (const line of closed.flatMap((each) => findingLines(each, ` on ${each.node}`)))
      dialog.note(line);
    if (closed.length > 0) dialog.note("The nodes run anyway. `orch doctor` checks again.");
    const ports = await this.#added[0]
      ?.ask("network", "ports")
      .then(parseAnswer<OpenPortView[]>)
      .catch(() => null);
    for (const line of portWarnings(ports ?? [], (await this.nodes()) ?? [])) dialog.note(line);
  }

  #record(machine: Machine, outcome: Outcome, { id }: Cluster): void {
    const { name, target, needsPassword } = machine.shell;
    const { dialog } = this.#wishes;
    if (!machine.isWorker) {
      this.#context = remember(this.#to, id, target);
      this.#added.push(machine);
    }
    this.#results.push({ machine: name, outcome });
    dialog.finish(name);
    dialog.note(`${name}: ${OUTCOMES[outcome]}${machine.isWorker ? " (worker)" : ""}`);
    if (needsPassword && !machine.isWorker)
      dialog.note(
        `Warning: Other commands cannot give sudo a password. To use them through ${name}, put \`${target.user ?? "USER"} ALL=(root) NOPASSWD: /usr/bin/orch, /usr/local/bin/orch\` into /etc/sudoers.d/orch there.`,
      );
  }

  /** Records the failure of a machine, and then returns null. */
  async #attempt<Value>(machine: string, work: () => Promise<Value>): Promise<Value | null> {
    try {
      return await work();
    } catch (error) {
      this.#results.push({ machine, outcome: "failed", fault: faultOf(error) });
      this.#wishes.dialog.finish(machine);
      return null;
    }
  }
}
