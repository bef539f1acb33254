import type { Program } from "../../../lib/programs.ts";
import { capture } from "../../../runtime/data/capture/client.ts";
import { drop, remove } from "../../../runtime/data/drop.ts";
import { install } from "../../../runtime/data/install.ts";
import { stage } from "../../../runtime/data/stage.ts";
import type { DataHost, Work } from "../../../runtime/data/work.ts";
import { type Engines, runtimeFolder } from "../../../runtime/engines.ts";
import type { DataOrder, DataResult, OrderOf } from "../../../state/data/records.ts";
import type { LocalNode } from "../../local-node.ts";
import type { RunnerParts } from "./runner.ts";
import type { Repositories } from "../backups/repositories.ts";
import { Fetcher, type FetcherParts, STALL_MS } from "./transfer/fetcher.ts";
import { provideServices, type ServiceParts } from "./transfer/services.ts";
import { DataSource } from "./transfer/source.ts";
import { placesOf } from "../../../runtime/data/places.ts";
import { sightsOf } from "../../../runtime/data/sights.ts";
import { compare } from "../../../runtime/data/compare.ts";
import type { Folders } from "../artifacts/folders.ts";
import type { Overlay } from "../overlay/overlay.ts";
import { foldersOf } from "../../../runtime/mirror/folders.ts";
import { flushForHandover } from "../../../runtime/mirror/handover.ts";
import { setsOfParts } from "../../../state/data/mirror-sets.ts";
import { assert } from "../../../lib/assert.ts";

export interface HandlerParts extends ServiceParts {
  readonly loop: Pick<LocalNode, "node">;
  readonly settings: { readonly dataDir: string };
  readonly engines: Partial<Pick<Engines, "images" | "dockerAddress">>;
  readonly ensureProgram: (program: Program, signal: AbortSignal) => Promise<void>;
  readonly repositories: Pick<Repositories, "perform">;
  readonly folders: ServiceParts["folders"] & Pick<Folders, "isEdited">;
  readonly overlay?: Pick<Overlay, "yielded">;
}

/** The watcher and the keepers of mirror sets take the other orders. */
type Kind = Exclude<DataOrder["kind"], "watch" | "mirror">;
type Handlers = {
  readonly [Each in Kind]: (order: OrderOf<Each>, work: Work) => Promise<DataResult>;
};

/** The node installs these before the handler runs. */
const NEEDS: Readonly<Partial<Record<Kind, Program>>> = {
  capture: "rsync",
  compare: "rsync",
  fetch: "rsync",
  upload: "restic",
  download: "restic",
};

function handlersOf(
  parts: HandlerParts,
  host: DataHost,
  source: DataSource,
  open: FetcherParts["open"],
): Handlers {
  const fetcher = new Fetcher({
    host,
    open,
    stallMs: STALL_MS,
    provide: (...call) => provideServices(parts, ...call),
  });
  return {
    capture: (order, work) => capture(host, order, work),
    compare: (order, work) => compare(host, order, work, (path) => parts.folders.isEdited(path)),
    serve: (order, work) => source.serve(order, work),
    fetch: (order, work) => fetcher.fetch(order, work),
    stage: (order, work) => stage(host, order, work),
    install: async (order) => ({
      ...(await install(host, order)),
      sights: await sightsOf(await placesOf(host, order.parts)),
    }),
    flush: async (order, { signal }) => {
      for (const set of setsOfParts(order)) await flushForHandover(foldersOf(set), signal);
      return {};
    },
    drop: (order, work) => drop(host, order, work),
    compose: async (order, work) => {
      const { takeOver } = await import("../../../runtime/data/take-over.ts");
      const perform = (): Promise<DataResult> => takeOver(host, order, work);
      if (order.action !== "stop" || parts.overlay === undefined) return perform();
      const published = order.containers.flatMap(({ ports }) => ports);
      return parts.overlay.yielded.takeOver(published, perform);
    },
    remove: (order, work) => remove(host, order, work),
    upload: (order, work) => parts.repositories.perform(host, order, work),
    download: (order, work) => parts.repositories.perform(host, order, work),
  };
}

export interface Performer extends Pick<RunnerParts, "perform"> {
  readonly source: DataSource;
}

/** Passes each order to its handler. `open` opens a channel to the source of another node. */
export function performer(parts: HandlerParts, open: FetcherParts["open"]): Performer {
  const host: DataHost = {
    folder: runtimeFolder(parts.settings.dataDir),
    docker: () => parts.engines.dockerAddress ?? null,
  };
  const source = new DataSource(
    host,
    () => parts.loop.node.local().name,
    (signal) => parts.ensureProgram("rsync", signal),
  );
  const handlers = handlersOf(parts, host, source, open);
  const handle = <Each extends Kind>(
    kind: Each,
    order: OrderOf<Each>,
    work: Work,
  ): Promise<DataResult> => handlers[kind](order, work);
  const perform: Performer["perform"] = async (order, work) => {
    assert(order.kind !== "watch" && order.kind !== "mirror", "the runner has no standing order");
    const program = NEEDS[order.kind];
    if (program !== undefined) await parts.ensureProgram(program, work.signal);
    return handle(order.kind, order, work);
  };
  return { perform, source };
}
