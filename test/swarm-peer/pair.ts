import { join } from "node:path";
import { install } from "../../bench/installation.ts";
import { IMAGE } from "../fixtures/machine-image.ts";
import { Machines } from "../fixtures/machines.ts";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { need } from "../needs/need.ts";
import type { Step } from "./step.ts";
import { judge, type Verdict } from "./verdict.ts";
import { LOG_FOLDER } from "../../node/storage/layout.ts";

const FILES = join(import.meta.dirname, "files");
const SOCKETS = { swarm: "/run/docker.sock", orch: "/run/orch/docker.sock" };
/** The unit of processor time in /proc. */
const MS_PER_TICK = 10;

type Side = keyof typeof SOCKETS;

interface Run extends OrchFinished {
  readonly elapsedMs: number;
}

/** What the first node of orch has spent. */
interface Cost {
  readonly processorMs: number;
  /** Without the zeros that fill the segments. */
  readonly logBytes: number;
}

export interface Result extends Readonly<Record<Side, Run>> {
  readonly step: Step;
  readonly verdict: Verdict;
  /** Measured only for a step with a size. */
  readonly cost: Cost;
}

/**
 * A real Swarm and an orch cluster, on machines with the same names and addresses. Each has the
 * nodes m1 and m2. Steps run on m1, and m2 is drained, so that both place their tasks alike.
 */
export class Pair {
  readonly #machines = { swarm: new Machines(2), orch: new Machines(2) };
  readonly #cli: string;

  /** `cli` is the program that steps call as `docker`. */
  constructor(cli: string) {
    this.#cli = cli;
    need("jq");
  }

  /** Of two nodes of orch, only one votes. So `role` must be `worker` for times to compare. */
  async start(role: "manager" | "worker"): Promise<void> {
    const { swarm, orch } = this.#machines;
    await Promise.all([swarm.start(), orch.start()]);
    const first = swarm.at(1);
    await first.sh(`docker swarm init --advertise-addr ${first.host}`);
    const token = await first.sh(`docker swarm join-token -q ${role}`);
    await swarm.at(2).sh(`docker swarm join --token ${token} ${first.host}`);
    await orch.form(2, await install());
    for (const side of ["swarm", "orch"] as const) {
      await this.#machines[side]
        .at(1)
        .sh(`mkdir bin; ln -s "$(command -v '${this.#cli}')" bin/docker`);
      const { code, stderr } = await this.#run(side, "prepare");
      if (code !== 0) throw new Error(`The cluster of ${side} is not ready: ${stderr}`);
    }
  }

  async compare(step: Step): Promise<Result> {
    const first = this.#run("swarm", step.script);
    if (step.title !== undefined) await first;
    const before = await this.#spent(step);
    const [swarm, orch] = await Promise.all([first, this.#run("orch", step.script)]);
    const after = await this.#spent(step);
    const cost = {
      processorMs: after.processorMs - before.processorMs,
      logBytes: after.logBytes - before.logBytes,
    };
    return { step, swarm, orch, verdict: judge(step, swarm, orch), cost };
  }

  async #spent({ size }: Step): Promise<Cost> {
    if (size === undefined) return { processorMs: 0, logBytes: 0 };
    const text = await this.#machines.orch.at(1).sh(`
      awk '{ print $14 + $15 }' /proc/$(cat /run/node.daemon)/stat
      cat orch/${LOG_FOLDER}/* | tr -d '\\0' | wc -c`);
    const [ticks = 0, logBytes = 0] = text.split("\n").map(Number);
    return { processorMs: ticks * MS_PER_TICK, logBytes };
  }

  async stop(): Promise<void> {
    await Promise.all(Object.values(this.#machines).map((machines) => machines.stop()));
  }

  async #run(side: Side, script: string): Promise<Run> {
    const shell = `export PATH="$HOME/bin:$PATH" DOCKER_HOST=unix://${SOCKETS[side]}
      export IMAGE=${IMAGE} FILES='${FILES}' BASH_ENV='${FILES}/functions.sh'
      exec bash --norc -eo pipefail -c "$(cat)" </dev/null`;
    const startedMs = performance.now();
    const finished = await this.#machines[side].at(1).attempt(shell, script);
    return { ...finished, elapsedMs: performance.now() - startedMs };
  }
}
