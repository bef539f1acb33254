import type { TaskView } from "../../contract/tasks.ts";
import type { WhatIfView } from "../../contract/what-if.ts";
import type { Server } from "../../test/fixtures/servers/server.ts";
import { type Shop, untilWell } from "../../test/fixtures/shop/open-shop.ts";
import { type Outage, outageOf } from "../../test/fixtures/shop/outage.ts";
import type { Visit, Visitors } from "../../test/fixtures/shop/visitors.ts";
import { say } from "../runtime/machine.ts";
import { gatherOn } from "./keepalived.ts";

export const FAULTS = ["power", "cut", "reboot"] as const;
type Fault = (typeof FAULTS)[number];

const GOAL_S = { pages: 4, orders: 30 } as const;
const KINDS: readonly Visit["kind"][] = ["page", "order"];
/** A fault lasts for so many visits after the shop serves again, so that a late failure shows. */
const STAY_VISITS = 20;
/** After a recovery, these wait for a person. */
const BEARABLE = ["data-returned", "data-replaced", "writes-lost"];

/**
 * Hits a server that holds the addresses and is the manager, and prints what visitors noticed. The
 * server returns only when the shop serves without it. Returns whether the goals were met.
 */
export async function measure(
  shop: Shop,
  peers: Visitors | null,
  fault: Fault,
  server: Server,
): Promise<boolean> {
  const { lab, operator, visitors } = shop;
  await untilWell(shop, BEARABLE);
  await gatherOn(lab, server, peers === null ? [visitors] : [visitors, peers]);
  await operator.sh(`orch cluster transfer ${server.name}`);
  await untilWell(shop, BEARABLE);
  const [tasks, before] = [await tasksOn(server), await visitors.audit()];
  const prediction = fault === "power" ? await predictionFor(server) : null;
  let [ofPeers, uploads]: [readonly Visit[], string] = [[], ""];
  const harm = async (): Promise<void> => {
    await visitors.served(KINDS);
    if (fault === "reboot") await server.reboot();
    else if (fault === "cut") server.cut();
    else await server.powerOff();
    await Promise.all([visitors.served(KINDS), peers?.served(["page"])]);
    await visitors.further(STAY_VISITS);
    await visitors.served(KINDS);
    uploads = (await visitors.visit("upload")).status === 201 ? "work" : "fail";
  };
  const watched = async (): Promise<void> => {
    if (peers === null) await harm();
    else ofPeers = await peers.during(harm, ["page"]);
  };
  const during = await visitors.during(watched, KINDS);
  const after = await visitors.during(async () => {
    if (fault === "cut") server.heal();
    if (fault === "power") await server.powerOn();
    await untilWell(shop, BEARABLE);
    await visitors.served(KINDS);
  }, KINDS);
  const audit = await visitors.audit();
  const [lost, doubled] = (["lost", "doubled"] as const).map(
    (key) => audit[key].length - before[key].length,
  );
  const [pages, orders] = [outageOf(during, "page"), outageOf(during, "order")];
  const failedLater = KINDS.map((kind) => outageOf(after, kind).failed);
  const hasPages =
    fault === "reboot" ? pages.failed + (failedLater[0] ?? 0) === 0 : pages.seconds <= GOAL_S.pages;
  const hasOrders = peers === null || (orders.seconds <= GOAL_S.orders && lost === 0);
  const isMet = hasPages && hasOrders && doubled === 0;
  say(`${fault} of ${server.name}, with ${tasks}: ${isMet ? "goals met" : "A GOAL IS MISSED"}`);
  say(`  without pages    ${textOf(pages)}`);
  if (peers !== null) say(`    address by hand ${textOf(outageOf(ofPeers, "page"))}`);
  say(`  without orders   ${textOf(orders)}; ${lost} lost, ${doubled} doubled`);
  say(`  at its return    ${failedLater.join(" pages and ")} orders failed`);
  if (prediction !== null) say(`  uploads ${uploads} without it; --what-if said: ${prediction}`);
  return isMet;
}

function textOf({ seconds, failed, slow, visits }: Outage): string {
  return `${seconds.toFixed(1).padStart(5)} s, ${failed} of ${visits} failed, ${slow} were slow`;
}

async function tasksOn(server: Server): Promise<string> {
  const tasks = await server.get<readonly TaskView[]>("/v1/tasks?job=shop");
  const own = tasks.filter(
    ({ nodeName, state }) => nodeName === server.name && state === "running",
  );
  return own
    .map(({ service, active }) => (active === true ? `${service} (primary)` : service))
    .join(", ");
}

async function predictionFor(server: Server): Promise<string> {
  const { nodes } = await server.get<WhatIfView>(`/v1/what-if?node=${server.name}`);
  const findings = nodes.flatMap((node) => node.findings);
  const texts = findings.map(
    ({ code, services, data }) => `${code} ${data?.name ?? services.join(" ")}`,
  );
  return texts.join("; ") || "nothing stops";
}
