import { setTimeout as delay } from "node:timers/promises";
import type { Condition } from "../../contract/conditions.ts";
import type { IngressView } from "../../contract/ingress.ts";
import { present } from "../../lib/assert.ts";
import { messageOf } from "../../lib/errors.ts";
import type { Server } from "../../test/fixtures/servers/server.ts";
import { sicken } from "../../test/fixtures/servers/sickness.ts";
import { type Shop, untilWell } from "../../test/fixtures/shop/open-shop.ts";
import type { Visit } from "../../test/fixtures/shop/visitors.ts";
import { type Case, DEGRADED, GOAL_MS, isNamed, report, type Sighting } from "./sick-report.ts";

const KINDS: readonly Visit["kind"][] = ["page", "order"];
const BASELINE_MS = 6_000;
const FAULT_MS = 40_000;
const POLL_MS = 1_000;
/** The evidence of a fault fades after its cure, and links are not judged soon after a start. */
const CALM_MS = { cure: 15_000, boot: 30_000 } as const;
/** It tells of the last case, and stays for minutes. */
const BEARABLE = ["server-errors"];

/** Makes one server sick, and prints what visitors and the status noticed. False: goal missed. */
export async function measureSick(shop: Shop, which: Case): Promise<boolean> {
  const { operator, visitors } = shop;
  await recover(shop);
  const [holder, primary] = [await holderOf(shop), await operator.serverOf("db")];
  await operator.sh(`orch cluster transfer ${holder.name}`);
  await recover(shop);
  // So that each fault meets the primary, in one of its two cases.
  const other = primary === holder ? anotherThan(shop, holder) : primary;
  const server = which.target === "holder" ? holder : other;
  const before = await visitors.audit();
  const seen: Sighting[] = [];
  const times = { fromMs: 0, untilMs: 0 };
  const harm = async (): Promise<void> => {
    await delay(BASELINE_MS);
    times.fromMs = Date.now();
    const cure = await sicken(server, which.fault);
    try {
      await delay(FAULT_MS);
      while (!isNamed(which, server.name, seen) && Date.now() - times.fromMs < GOAL_MS.named)
        await delay(POLL_MS / 4);
    } finally {
      times.untilMs = Date.now();
      await cure();
    }
  };
  let [visits, trouble]: [readonly Visit[], unknown] = [[], null];
  await watching(anotherThan(shop, server), seen, async () => {
    visits = await visitors.during(harm, KINDS);
    await delay(which.fault === "read-only" ? CALM_MS.boot : CALM_MS.cure);
    await recover(shop).catch((error: unknown) => (trouble = error));
  });
  // What the visitors saw is printed even if the shop does not return.
  const after = await visitors.audit().catch((error: unknown) => void (trouble ??= error));
  const added = (key: "lost" | "doubled"): number | null =>
    after?.[key].filter((name) => name.startsWith("order") && !before[key].includes(name)).length ??
    null;
  const [lost, doubled] = [added("lost"), added("doubled")];
  const [name, hasPrimary] = [server.name, server === primary];
  const isMet = report(which, { name, hasPrimary, ...times, visits, seen, lost, doubled });
  if (trouble !== null) throw new Error(messageOf(trouble));
  return isMet;
}

/** Waits until the cluster is well, and does not let a degraded node wait for its calm time. */
export async function recover(shop: Shop): Promise<void> {
  const undrain = async (): Promise<void> => {
    for (const { code, subject } of await conditionsOf(shop.lab.server(1)))
      if (DEGRADED === code) await shop.lab.server(1).attempt(`orch node undrain ${subject.name}`);
  };
  await repeating(undrain, () => untilWell(shop, BEARABLE));
}

function watching(witness: Server, seen: Sighting[], work: () => Promise<void>): Promise<void> {
  const look = async (): Promise<void> => {
    for (const { subject, code, severity, summary, cause } of await conditionsOf(witness)) {
      const isNew = !seen.some((each) => each.name === subject.name && each.code === code);
      if (subject.kind === "node" && severity !== "info" && isNew)
        seen.push({ name: subject.name, code, text: cause || summary, atMs: Date.now() });
    }
  };
  return repeating(look, work);
}

/** Repeats `step` about once a second while `work` runs. */
async function repeating(step: () => Promise<void>, work: () => Promise<void>): Promise<void> {
  const done = new AbortController();
  const loop = async (): Promise<void> => {
    while (!done.signal.aborted) await Promise.allSettled([step(), delay(POLL_MS)]);
  };
  const looping = loop();
  try {
    await work();
  } finally {
    done.abort();
    await looping;
  }
}

function conditionsOf(server: Server): Promise<readonly Condition[]> {
  return server.get("/v1/conditions");
}

async function holderOf({ lab }: Shop): Promise<Server> {
  const { proxies } = await lab.server(1).get<IngressView>("/v1/ingress");
  const holder = proxies.find(({ floating }) => floating?.state === "holds");
  const server = lab.servers.find(({ name }) => name === holder?.name);
  return present(server, "a server holds the address");
}

function anotherThan({ lab }: Shop, server: Server): Server {
  const other = lab.servers.find((each) => each !== server);
  return present(other, "there are several servers");
}
