import { join } from "node:path";
import { resumeLeftPaused } from "../../../runtime/data/capture/pause-notes.ts";
import { requireConfined } from "../../../runtime/data/confined.ts";
import { requireNoSocket } from "../../../runtime/data/sockets.ts";
import { runtimeFolder } from "../../../runtime/engines.ts";
import type { DataOrder, DataReport, OrderOf } from "../../../state/data/records.ts";
import type { Inbox, LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { DoneOrders } from "./done-orders.ts";
import type { HandlerParts, Performer } from "./handlers.ts";
import { OrderRunner } from "./runner.ts";
import { type Bytes, DATA } from "./transfer/request.ts";
import { Watcher } from "./watcher.ts";
import { selfServeId } from "../../../state/data/orders.ts";

const DONE_FILE = "done-orders.json";
const WATCH_FILE = "watches.json";

interface OrderParts extends HandlerParts {
  readonly loop: LocalNode & Inbox;
  readonly peers: Peers;
  readonly log: (line: string) => void;
  readonly mirrors: {
    readonly update: (orders: readonly OrderOf<"mirror">[] | null) => void;
    readonly check: Watcher["check"];
  };
}

export interface DataOrders {
  readonly takeOrders: (orders: readonly DataOrder[] | null) => void;
  readonly checkData: Watcher["check"];
  readonly between: OrderRunner["between"];
}

/** Takes this node's orders. The code for all but watches is loaded with the first one. */
export function dataOrders(parts: OrderParts): DataOrders {
  const { settings, loop, log } = parts;
  void resumeLeftPaused(runtimeFolder(settings.dataDir));
  let performer: Promise<Performer> | undefined;
  const load = (): Promise<Performer> =>
    (performer ??= import("./handlers.ts").then((code) => code.performer(parts, open)));
  async function* answer(...call: Parameters<Performer["source"]["answer"]>): Bytes {
    yield* (await load()).source.answer(...call);
  }
  const toPeer = parts.peers.channel(DATA.schema, answer, ({ step }) => step.kind === "read");
  const open: typeof toPeer = (asked, what, input, signal) =>
    asked.node === parts.peers.self
      ? answer({ ...asked, order: selfServeId(asked.order) }, input, { from: asked.node, signal })
      : toPeer(asked, what, input, signal);
  const report = (news: DataReport): void => loop.deliver({ kind: "data-report", report: news });
  const host = {
    folder: runtimeFolder(settings.dataDir),
    docker: () => parts.engines.dockerAddress ?? null,
  };
  const watcher = new Watcher({ host, file: join(settings.dataDir, WATCH_FILE), report, log });
  const runner = new OrderRunner({
    perform: async (order, work) => (await load()).perform(order, work),
    done: new DoneOrders(join(settings.dataDir, DONE_FILE)),
    report: (news) => {
      // The order may have failed because the data is not the known one.
      if (news.result?.failure?.details["break"] !== undefined) watcher.lookAgain();
      report(news);
    },
    nodeName: () => loop.node.local().name,
    log,
  });
  const check: Watcher["check"] = (container) => {
    const checks = [
      container.confinement && requireConfined(host, container, loop.node.worker.assignments),
      container.isOfClone && requireNoSocket(container),
    ].filter((each) => each !== undefined);
    if (checks.length === 0) return watcher.check(container);
    return Promise.all(checks).then(() => watcher.check(container) ?? undefined);
  };
  return {
    takeOrders: (orders) => {
      watcher.update(orders && orders.filter((order) => order.kind === "watch"));
      parts.mirrors.update(orders && orders.filter((order) => order.kind === "mirror"));
      runner.update(orders?.filter(({ kind }) => kind !== "watch" && kind !== "mirror") ?? []);
    },
    between: runner.between,
    checkData: (container) =>
      container.mirrored === undefined
        ? check(container)
        : Promise.resolve(parts.mirrors.check(container)).then(() => check(container) ?? undefined),
  };
}
