import { join } from "node:path";
import type { Machine } from "../../test/fixtures/machine.ts";
import { releaseFolder } from "../../test/fixtures/releases.ts";
import { need } from "../../test/needs/need.ts";

/** The last release. */
export const BEFORE = "7ce84b8";
export const BEFORE_PORT = 7443;

/**
 * Starts the daemon `before`: HAProxy with the configuration of that commit, and with one route to
 * these tasks. It needs both.pem. The daemon `before-log` reads its access log.
 */
export async function startBefore(
  machine: Machine,
  domain: string,
  tasks: readonly string[],
): Promise<void> {
  need("socat");
  const old: { configText: (setup: object, mark: string) => string } = await import(
    join(await releaseFolder(BEFORE), "node/features/ingress/haproxy/config.ts")
  );
  const ports = { httpPort: 7080, httpsPort: BEFORE_PORT, addresses: ["0.0.0.0"] };
  const rest = {
    loadBalancers: [],
    trustedProxies: [],
    userId: 65_534,
    maxConnections: 2_000,
    hasAccessLog: true,
  };
  const pool = `${tasks[0]}:80`;
  const files = {
    "before.cfg": [old.configText({ ...ports, ...rest }, BEFORE)],
    "certificates.list": [`../both.pem ${domain}`],
    "names.map": [`${domain}/ ${domain}`, ...tasks.map((each, i) => `${each}:80 web.${i}/${i}`)],
    "targets.map": [
      `${pool} ${tasks.length}`,
      ...tasks.map((each, i) => `${pool}/${i} ${each}:80`),
    ],
    "routes.map": [`${domain}/ ${pool}`],
    "domains.map": [`${domain} own`],
    ...Object.fromEntries(
      ["node", "headers", "subnets", "logins", "guards"].map((it) => [`${it}.map`, []]),
    ),
  };
  await machine.sh("mkdir -p before/inner");
  for (const [name, lines] of Object.entries(files))
    await machine.sh(`cat >before/${name}`, `${lines.join("\n")}\n`);
  const socket = "UNIX-LISTEN:before/inner/log.sock,fork,mode=666";
  await machine.daemon("before-log", `socat -u ${socket} OPEN:/dev/null`);
  await machine.daemon("before", "haproxy -C before -f before.cfg");
}
