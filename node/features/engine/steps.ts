import { faultOf } from "../../../lib/errors.ts";
import type {
  Attachment,
  ContainerSpec,
  EngineStep,
  PullContext,
  StepOutcome,
} from "../../../runtime/engine.ts";
import type { Engines } from "../../../runtime/engines.ts";
import type { FileStore } from "../../../runtime/file-store.ts";
import type { TaskId } from "../../../state/ids.ts";
import type { WatchdogClient } from "../../../runtime/lease-watchdog/client.ts";
import type { Drainable } from "../../../runtime/worker/drain.ts";
import type { Folders } from "../artifacts/folders.ts";
import type { OutputSaver } from "../output/saver.ts";
import type { Overlay } from "../overlay/overlay.ts";
import { inMirrorSets } from "../../../runtime/worker/mirrored-mounts.ts";

export interface EngineStepsParts {
  readonly engines: Engines;
  readonly files: Pick<FileStore, "provide" | "sweep">;
  readonly folders: Pick<Folders, "provide" | "fill">;
  readonly watchdog: WatchdogClient;
  readonly overlay: Pick<Overlay, "concerns" | "prepare" | "started" | "drain">;
  /** Gives a container the socket of the Docker API. */
  readonly relay: {
    prepare(task: TaskId): Promise<void>;
    mounted(container: ContainerSpec): ContainerSpec;
  };
  /** The containers of all tasks that are assigned to the node now. */
  readonly containers: () => readonly ContainerSpec[];
  /** False while tasks may run that `containers` leaves out. */
  readonly knowsTasks: () => boolean;
  readonly drainable: (task: TaskId) => Drainable | null;
  readonly saver: () => Pick<OutputSaver, "beforeRemoval"> | undefined;
  /** Rejects if the container must not use its data. Null if there is nothing to check. */
  readonly checkData: (container: ContainerSpec) => Promise<void> | null;
  /** Whether this process is ending. */
  readonly isStopped: () => boolean;
}

interface Prepared {
  readonly sources: readonly string[];
  readonly attachment: Attachment | undefined;
}

/**
 * Passes the worker's steps to the engines. Before a container is created or started, its configs,
 * secrets and folders must be on the machine, its data must be the known one, and the overlay must
 * know it. Before a leased task
 * starts, the lease watchdog must know it. Before a planned stop, open requests may end.
 * Before a container is removed, its output is saved.
 */
export class EngineSteps {
  readonly #parts: EngineStepsParts;
  /** The tasks whose files could not be fetched at the last attempt. */
  readonly #waiting: Set<TaskId> = new Set();

  constructor(parts: EngineStepsParts) {
    this.#parts = parts;
  }

  /** Whether a task waits for its configs and secrets. */
  get lacksFiles(): boolean {
    return this.#waiting.size > 0;
  }

  perform(step: EngineStep, pulling: PullContext, done: (outcome: StepOutcome) => void): void {
    const saver = this.#parts.saver();
    if (step.kind !== "remove" || step.isLeftover || saver === undefined)
      return this.#perform(step, pulling, done);
    void saver.beforeRemoval(step.task).then((fault) => {
      if (fault !== null) return done({ kind: "failed", fault });
      return this.#parts.isStopped() || this.#perform(step, pulling, done);
    });
  }

  #perform(step: EngineStep, pulling: PullContext, done: (outcome: StepOutcome) => void): void {
    const { engines, watchdog, overlay, relay } = this.#parts;
    const draining = step.kind === "stop" ? this.#drain(step.task, step.graceMs) : null;
    if (draining !== null) {
      // If this process ends meanwhile, the next one repeats the step and waits again.
      void draining.then(() => this.#parts.isStopped() || engines.perform(step, done));
      return;
    }
    const container = this.#containerOf(step);
    const isGuarded = step.kind === "start" && watchdog.guards(step.task);
    const checking = container === undefined ? null : this.#parts.checkData(container);
    const waits =
      container !== undefined &&
      (checking !== null ||
        container.files.length > 0 ||
        container.folders !== undefined ||
        (container.seeds ?? container.edits) !== undefined ||
        container.dockerApi !== undefined ||
        overlay.concerns(container));
    if (!isGuarded && !waits) {
      engines.perform(step.kind === "create" ? { ...step, pulling } : step, (outcome) => {
        done(outcome);
        if (step.kind !== "remove") return;
        this.#waiting.delete(step.task);
        this.sweep();
      });
      return;
    }
    const prepare = (): Promise<Prepared> => this.#prepare(container, isGuarded, pulling);
    (checking?.then(prepare) ?? prepare()).then(
      (prepared) => {
        const whole =
          step.kind === "create"
            ? {
                ...step,
                ...prepared,
                pulling,
                spec: foldersAsFiles(relay.mounted(inMirrorSets(step.spec))),
              }
            : step;
        engines.perform(whole, (outcome) => {
          if (step.kind === "start" && container !== undefined) overlay.started(container);
          done(outcome);
        });
      },
      (error: unknown) => done({ kind: "failed", fault: faultOf(error) }),
    );
  }

  /** Null if the stop must not wait. */
  #drain(task: TaskId, limitMs: number): Promise<void> | null {
    const { overlay, drainable, isStopped } = this.#parts;
    const container = drainable(task);
    if (container === null) return null;
    const mayWait = (): boolean => !isStopped() && drainable(task) !== null;
    return overlay.drain(container.id, { task, slot: container.slot, limitMs, mayWait });
  }

  /** Deletes the files that no task of this node needs any longer. */
  sweep(): void {
    const { files, containers, knowsTasks } = this.#parts;
    if (knowsTasks()) files.sweep(containers());
  }

  /**
   * The container that is about to be created or started. The files of an existing container may be
   * gone, for example after a reboot.
   */
  #containerOf(step: EngineStep): ContainerSpec | undefined {
    if (step.kind === "create") return step.spec;
    if (step.kind !== "start") return undefined;
    const container = this.#parts.containers().find(({ task }) => task === step.task);
    // A newer task may have brought newer edits since this container was created.
    return container?.edits === undefined ? container : { ...container, edits: undefined };
  }

  async #prepare(
    container: ContainerSpec | undefined,
    isGuarded: boolean,
    pulling: PullContext,
  ): Promise<Prepared> {
    const { files, folders, watchdog, overlay, relay } = this.#parts;
    if (container !== undefined) this.#waiting.add(container.task);
    const sources = container === undefined ? [] : [...(await files.provide(container))];
    // The report of a pull names an image, which a process does not have.
    const waiter = container?.image === null ? { ...pulling, progress: () => undefined } : pulling;
    for (const folder of container?.folders ?? [])
      sources.push(await folders.provide(folder, waiter));
    if ((container?.seeds ?? container?.edits) && container)
      await folders.fill(inMirrorSets(container), waiter);
    const attachment = container === undefined ? undefined : await overlay.prepare(container);
    if (container !== undefined) this.#waiting.delete(container.task);
    if (container?.dockerApi !== undefined) await relay.prepare(container.task);
    if (isGuarded) await watchdog.whenReady();
    return { sources, attachment };
  }
}

/** Once a folder is on the machine, a driver mounts or links it like a config. */
function foldersAsFiles(container: ContainerSpec): ContainerSpec {
  if (container.folders === undefined) return container;
  const config = { kind: "config", external: false, version: 0, isFolder: true } as const;
  const files = container.folders.map(({ source, target }) => ({
    ...config,
    name: source,
    target,
    uid: 0,
    gid: 0,
    mode: 0,
  }));
  return { ...container, files: [...container.files, ...files] };
}
