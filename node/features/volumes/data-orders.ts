import { join } from "node:path";
import { resumeLeftPaused } from "../../../runtime/data/capture/pause-notes.ts";
import { runtimeFolder } from "../../../runtime/engines.ts";
import type { DataOrder } from "../../../state/data/records.ts";
import type { Inbox, LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { DoneOrders } from "./done-orders.ts";
import type { HandlerParts, Performer } from "./handlers.ts";
import { OrderRunner } from "./runner.ts";
import { DATA } from "./transfer/request.ts";

const DONE_FILE = "done-orders.json";

interface OrderParts extends HandlerParts {
  readonly loop: LocalNode & Inbox;
  readonly peers: Peers;
  readonly log: (line: string) => void;
}

/** Returns the function that takes this node's orders. Their code is loaded with the first one. */
export function dataOrders(parts: OrderParts): (orders: readonly DataOrder[]) => void {
  const { settings, loop, log } = parts;
  void resumeLeftPaused(runtimeFolder(settings.dataDir));
  let performer: Promise<Performer> | undefined;
  const load = (): Promise<Performer> =>
    (performer ??= import("./handlers.ts").then((code) => code.performer(parts, open)));
  const open = parts.peers.channel(DATA.schema, async function* (...call) {
    yield* (await load()).source.answer(...call);
  });
  const runner = new OrderRunner({
    perform: async (order, work) => (await load()).perform(order, work),
    done: new DoneOrders(join(settings.dataDir, DONE_FILE)),
    report: (report) => loop.deliver({ kind: "data-report", report }),
    nodeName: () => loop.node.local().name,
    log,
  });
  return (orders) => runner.update(orders);
}
