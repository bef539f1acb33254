import { answerOrders } from "../fixtures/data-scenes.ts";
import { assert } from "../../lib/assert.ts";
import type { Backend } from "../../node/api/backend.ts";
import type { Route } from "../../node/api/call.ts";
import { ROUTES } from "../../node/api/routes/all.ts";
import { submissionOf } from "../../node/api/submit/submission.ts";
import { seal } from "../../runtime/local/sealing.ts";
import type { UserCommand } from "../../node/core/request.ts";
import { TICK_MS } from "../../node/core/timing.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";
import { openCanary, openRollout } from "../../state/jobs/rollout.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";
import { memoryBackend, MemoryNode } from "../fixtures/api-server.ts";
import { dockerRequest } from "../fixtures/docker-api.ts";
import { type Machine, NodeWorld } from "../fixtures/node-world.ts";
import { OVERLAY_ON } from "../fixtures/overlay-facts.ts";
import { BACKUP_KEY } from "../fixtures/secrets.ts";

/** A request without its method and route. `id` fills in the first parameter of the path. */
export interface Sample {
  readonly id?: string;
  readonly name?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: unknown;
}

/** A client takes some 5 ms from one request to the next. */
const REQUESTS_PER_TICK = TICK_MS / 5;

const ROOMY = {
  resources: { cpuMilli: 1e6, memoryMib: 1e6, diskMib: 1e6 },
  overlay: OVERLAY_ON,
  featureLevel: FEATURE_LEVEL,
};

/**
 * A job with one of everything. `number` makes its port unique. Both services name a port, because
 * a young task without one is probed, and that work would count for every request.
 */
export function composeOf(number: number, image = "nginx:1"): string {
  return `
services:
  web:
    image: ${image}
    ports: ["${10_000 + number}:80"]
    configs: [page]
    deploy: { placement: { constraints: [node.name == a] } }
  db:
    image: redis:1
    expose: [6379]
    volumes: ["data:/data"]
    deploy: { placement: { constraints: [node.name == a] } }
volumes: { data: }
configs: { page: { content: "${image}" } }
`;
}

/**
 * Whole nodes in memory, behind both APIs. The node `a` is the manager and runs all tasks. So a
 * request includes what it causes in the scheduler, the dispatcher and the worker.
 */
export class Bench {
  readonly #world = new NodeWorld();
  readonly #machine: Machine;
  readonly #backend: Backend;

  /** Creates a cluster with this many jobs, and as many other things of each kind. */
  constructor(others: number) {
    const a = this.#world.init("a", ROOMY);
    this.#world.until("a manager", () => a.node.isManager);
    this.#world.pass(2000);
    this.#machine = a;
    answerOrders(a);
    this.#backend = memoryBackend(new MemoryNode(this.#world, a), a);
    const commands = Array.from({ length: others }, (_, i) => fillingOf(100 + i)).flat();
    for (const [i, command] of commands.entries()) a.write(command, `filling-${i}`);
    // Heartbeats count too, so all clusters must keep the same time.
    this.#world.pass(3000);
    assert(this.state.taskCount("running") === 2 * others, "all tasks run");
  }

  get state(): ClusterState {
    return this.#machine.node.replica.state;
  }

  addNode(name: string): void {
    answerOrders(this.#world.join(name, this.#machine, { ...ROOMY, mayVote: false }));
    this.#world.pass(2000);
  }

  /** Sends a request and waits for all that it causes. Throws if it is refused. */
  async send(name: string, sample: Sample): Promise<void> {
    const { lastIndex } = this.state;
    this.#emptyLog();
    const route = ROUTES.find(({ id }) => id === name);
    await (route === undefined ? this.#sendDocker(name, sample) : this.#sendOwn(route, sample));
    if (this.state.lastIndex !== lastIndex) this.#settle();
  }

  /** Sends requests of the Docker API without a pause. Returns the bytes that the log has got. */
  async sendSeries(line: string, samples: readonly Sample[]): Promise<number> {
    let bytes = 0;
    const request: Backend["request"] = (asked) => {
      const id = this.#machine.request(asked);
      this.#world.settle();
      return Promise.resolve(this.#machine.answer(id));
    };
    for (const [at, sample] of samples.entries()) {
      this.#emptyLog();
      await this.#sendDocker(line, sample, { request });
      for (const entry of this.#machine.image.entries) bytes += entry.data?.length ?? 0;
      if ((at + 1) % REQUESTS_PER_TICK === 0) this.#world.pass(TICK_MS);
    }
    this.#settle();
    return bytes;
  }

  /** The simulated disk copies its whole log with each write. The node never reads it again. */
  #emptyLog(): void {
    const { image } = this.#machine;
    const { index, term } = image.entries.at(-1) ?? image.base;
    this.#machine.image = { ...image, base: { index, term }, entries: [] };
  }

  #settle(): void {
    const { state } = this;
    this.#world.until("all is calm", () => {
      const { lastIndex } = state;
      this.#world.pass(2 * TICK_MS);
      const isBusy = state.tasks.hasAny(stopping, "yes") || state.jobs.hasAny(rolling, "yes");
      return !isBusy && state.lastIndex === lastIndex;
    });
  }

  async #sendOwn(route: Route, { id, name, query = {}, body }: Sample): Promise<void> {
    const keys = Object.keys(route.params.shape);
    const params = Object.fromEntries(keys.map((key, i) => [key, [id, name][i]]));
    const context = { backend: this.#backend, document: "", metrics: () => Promise.resolve("") };
    await route.run({ params, query, headers: {}, body }, context, null);
  }

  async #sendDocker(
    line: string,
    { id = "", query = {}, body }: Sample,
    own: Partial<Backend> = {},
  ): Promise<void> {
    const target = `${line.replace("{id}", id)}?${new URLSearchParams(query).toString()}`;
    const answer = await dockerRequest({ state: this.state, now: this.#world.now }, target, body, {
      backend: {
        request: (request, timeoutMs) => this.#backend.request(request, timeoutMs),
        inspector: this.#backend.inspector,
        logs: async function* () {},
        ...own,
      },
      engine: (method) => ({ status: method === "DELETE" ? 204 : 200, body: [] }),
    });
    if (answer.status >= 400) throw new Error(`${target}: ${JSON.stringify(answer.body)}`);
  }
}

function stopping({ desired, state }: Task): readonly string[] {
  return desired === "stopped" && !isTerminal(state) ? ["yes"] : [];
}

function rolling(job: Job): readonly string[] {
  const open = job.spec.services.flatMap(({ name }) => openRollout(job, name) ?? []);
  return open.some((rollout) => openCanary(rollout)?.servesAtMs === undefined) ? ["yes"] : [];
}

function fillingOf(number: number): readonly UserCommand[] {
  const name = `filling${number}`;
  const { spec, contents } = submissionOf(name, { compose: composeOf(number) });
  const data = seal(BACKUP_KEY, name, Buffer.from(name));
  return [
    { kind: "job-put", spec, contents, origin: null, isNameGuessed: false, ifVersion: null },
    { kind: "config-put", name, data, ifVersion: null },
    { kind: "secret-put", name, data, ifVersion: null },
    { kind: "network-create", network: { name } },
  ];
}
