import { setTimeout as delay } from "node:timers/promises";
import type Docker from "dockerode";
import type { ContainerCreateOptions } from "dockerode";
import { z } from "zod";
import { OrchError } from "../../lib/errors.ts";
import type { ContainerSpec, EngineStorage } from "../engine.ts";
import { CALL_MS, isPodman, statusOf, textOf, withTimeout } from "./client.ts";
import { isMissing } from "./needs.ts";
import { refusal } from "./spec.ts";

const USUAL_CHECK_MS = 30_000;
/** Each check starts several processes, so a tiny interval would keep the machine busy. */
const SHORTEST_INTERVAL_MS = 200;
/** A timer with a much longer delay would fire at once. */
const LONGEST_WAIT_MS = 24 * 3_600_000;

const nanoseconds = z
  .number()
  .positive()
  .catch(USUAL_CHECK_MS * 1e6);
const milliseconds = nanoseconds.transform((ns) => Math.min(ns / 1e6, LONGEST_WAIT_MS));
const checkedSchema = z.object({
  Config: z.object({ Healthcheck: z.object({ Interval: milliseconds, Timeout: milliseconds }) }),
  State: z.object({
    Running: z.boolean(),
    Health: z.object({ Log: z.array(z.object({ Start: z.string() })).catch([]) }),
  }),
});

/** Makes the health checks of Podman work like Docker's. Does nothing on other engines. */
export class PodmanChecks {
  readonly #client: Docker;
  readonly #closing: AbortSignal;
  readonly #followed = new Set<string>();

  constructor(client: Docker, closing: AbortSignal) {
    this.#client = client;
    this.#closing = closing;
  }

  /**
   * Creates a container whose health check has exactly the words of `options`, and returns its id.
   * Podman 4 joins the words and splits them again at spaces, unless they are JSON.
   */
  async create(
    options: ContainerCreateOptions,
    create: (options: ContainerCreateOptions) => Promise<string>,
  ): Promise<string> {
    const { Healthcheck: check } = options;
    const isAtRisk = check?.Test?.[0] === "CMD" && (await isPodman(this.#client));
    const id = await create(options);
    if (!isAtRisk) return id;
    const container = this.#client.getContainer(id);
    const { Config } = await withTimeout(CALL_MS, () => container.inspect());
    if (JSON.stringify(Config.Healthcheck?.Test) === JSON.stringify(check.Test)) return id;
    await withTimeout(CALL_MS, () => container.remove({ force: true, v: true }));
    return create({
      ...options,
      Healthcheck: { ...check, Test: [JSON.stringify(check.Test?.slice(1))] },
    });
  }

  /**
   * Runs the overdue health checks of a running container. Podman relies on systemd to run them,
   * and a machine may not have systemd. Calls `checked` after each check.
   */
  follow(id: string, checked: () => Promise<void>): void {
    if (this.#followed.has(id)) return;
    this.#followed.add(id);
    void this.#follow(id, checked).finally(() => this.#followed.delete(id));
  }

  async #follow(id: string, checked: () => Promise<void>): Promise<void> {
    let lastStart: string | undefined;
    let waitMs = 1_000;
    while (!this.#closing.aborted) {
      try {
        if (!(await isPodman(this.#client))) return;
        let { Config, State } = await this.#inspect(id);
        if (!State.Running) return;
        waitMs = Math.max(SHORTEST_INTERVAL_MS, Config.Healthcheck.Interval);
        if (State.Health.Log.at(-1)?.Start === lastStart) {
          await this.#check(id, Config.Healthcheck.Timeout);
          ({ Config, State } = await this.#inspect(id));
        }
        lastStart = State.Health.Log.at(-1)?.Start;
        await checked();
      } catch (error) {
        if (statusOf(error) === 404) return;
      }
      await delay(waitMs, undefined, { ref: false });
    }
  }

  async #inspect(id: string): Promise<z.infer<typeof checkedSchema>> {
    const container = this.#client.getContainer(id);
    return checkedSchema.parse(await withTimeout(CALL_MS, () => container.inspect()));
  }

  #check(id: string, timeoutMs: number): Promise<void> {
    const path = `/v4.0.0/libpod/containers/${id}/healthcheck`;
    return withTimeout(timeoutMs + CALL_MS, (abortSignal) => {
      const request = { path, method: "GET", statusCodes: { 200: true }, abortSignal };
      return new Promise((resolve, reject) => {
        this.#client.modem.dial(request, (error) => (error === null ? resolve() : reject(error)));
      });
    });
  }
}

/**
 * Throws OrchError `engine-refused` if a mounted path is missing, as Docker does. Podman would
 * create an empty folder, and a service would start without its data.
 */
export async function requirePaths(
  client: Docker,
  storage: EngineStorage,
  spec: ContainerSpec,
): Promise<void> {
  for (const volume of spec.volumes) {
    if (volume.kind !== "bind" || spec.newMounts.includes(volume.target)) continue;
    if (!(await isPodman(client)) || !(await isMissing(volume.source))) continue;
    // An engine on another machine has other paths.
    if ((await storage.folder()) === null) return;
    const text = `bind source path does not exist: ${volume.source}`;
    throw new OrchError(refusal(`Cannot create the container of ${spec.slot}`, text, spec.task));
  }
}

/** Whether another container has the name. Podman says this with status 500 instead of 409. */
export function isNameTaken(error: unknown): boolean {
  return statusOf(error) === 409 || /container name .* is already in use/u.test(textOf(error));
}
