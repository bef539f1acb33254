import { setTimeout as delay } from "node:timers/promises";
import type { Condition } from "../../contract/conditions.ts";
import { Lab } from "../fixtures/servers/lab.ts";
import { openShop, type Shop } from "../fixtures/shop/open-shop.ts";
import { installS3, REPOSITORY, SECRETS, startS3 } from "../fixtures/shop/s3.ts";

/* Ordinary hard work on healthy servers, which must raise no alarm about a node. */

const ALARMS = new Set(["node-degraded", "node-down", "link-degraded"]);
const NEW_MB = 40;

/** Returns the exit code. */
export async function runBusyShop(minutes: number, say: (text: string) => void): Promise<number> {
  const lab = await Lab.start({ servers: 3 });
  try {
    const shop = await openShop(lab, {});
    await installS3(lab.laptop);
    await startS3(lab.laptop);
    await shop.operator.sh(`orch backup add far ${REPOSITORY} ${SECRETS} --every never`);
    const endMs = performance.now() + minutes * 60_000;
    const seen = new Set<string>();
    const watch = async (): Promise<void> => {
      for (; performance.now() < endMs; await delay(2_000)) {
        const all = await lab
          .server(1)
          .get<readonly Condition[]>("/v1/conditions")
          .catch(() => []);
        for (const { code, subject, cause } of all) {
          const key = `${code} ${subject.name}`;
          if (subject.kind !== "node" && subject.kind !== "cluster") continue;
          if (!seen.has(key)) say(`${key}: ${cause}`);
          seen.add(key);
        }
      }
    };
    let rounds = 0;
    const work = async (): Promise<void> => {
      for (; performance.now() < endMs; rounds++) await round(shop, rounds);
    };
    const visits = await shop.visitors.during(async () => {
      await Promise.all([watch(), work()]);
    });
    const alarms = [...seen].filter((key) => ALARMS.has(key.split(" ")[0] ?? ""));
    say(
      `${rounds} deployments and backups, ${visits.length} visits, ${alarms.length} false alarms`,
    );
    return alarms.length === 0 ? 0 : 1;
  } finally {
    await lab.stop();
  }
}

/** Deploys a new image, and backs up new data, while other work keeps one server busy. */
async function round({ lab, operator }: Shop, number: number): Promise<void> {
  const burn = "timeout 40 sh -c 'while :; do :; done' || :";
  const release = `head -c ${NEW_MB}M /dev/urandom >app/ballast
    orch run
    orch exec shop.uploads -- sh -c 'head -c ${NEW_MB}M /dev/urandom >/uploads/ballast'
    orch backup run far`;
  await Promise.all([lab.server(1 + (number % 3)).sh(burn), operator.sh(release)]);
}
