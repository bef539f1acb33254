import { join } from "node:path";
import { resumeLeftPaused } from "../../../runtime/data/capture/pause-notes.ts";
import { runtimeFolder } from "../../../runtime/engines.ts";
import type { DataOrder } from "../../../state/data/records.ts";
import { DoneOrders } from "./done-orders.ts";
import type { HandlerParts } from "./handlers.ts";
import { OrderRunner, type RunnerParts } from "./runner.ts";

const DONE_FILE = "done-orders.json";

/** Returns the function that takes this node's orders. Their code is loaded with the first one. */
export function dataOrders(parts: HandlerParts): (orders: readonly DataOrder[]) => void {
  const { settings, loop, log } = parts;
  void resumeLeftPaused(runtimeFolder(settings.dataDir));
  let performer: Promise<RunnerParts["perform"]> | undefined;
  const runner = new OrderRunner({
    perform: async (order, work) => {
      performer ??= import("./handlers.ts").then((code) => code.performer(parts));
      return (await performer)(order, work);
    },
    done: new DoneOrders(join(settings.dataDir, DONE_FILE)),
    report: (report) => loop.deliver({ kind: "data-report", report }),
    nodeName: () => loop.node.local().name,
    log,
  });
  return (orders) => runner.update(orders);
}
