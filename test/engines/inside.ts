import { spawn, spawnSync } from "node:child_process";
import { chownSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { present } from "../../lib/assert.ts";
import { connect } from "../../runtime/docker/client.ts";
import { askEngines } from "../../runtime/docker/presence.ts";
import { run } from "../fixtures/switch.ts";
import { KINDS } from "./kinds.ts";

/** Starts one engine and runs its tests. main.ts starts this program in new namespaces. */

const NOBODY = 65_534;
const START_MS = 60_000;
const SMALL_DISK = "size=200m,nr_inodes=10000";

const [name = "", folder = "", ...chosen] = process.argv.slice(2);
const kind = present(KINDS[name], "main.ts names a known kind");
const address = { kind: "socket", path: join(folder, "engine.sock") } as const;
const env = {
  ...process.env,
  HOME: folder,
  TMPDIR: folder,
  XDG_RUNTIME_DIR: folder,
  DOCKER_HOST: `unix://${address.path}`,
  CONTAINERS_CONF: join(folder, "containers.conf"),
  CONTAINERS_REGISTRIES_CONF: join(folder, "registries.conf"),
};
const user = kind.isRootless ? { uid: NOBODY, gid: NOBODY } : {};

/** Gives the user what a rootless engine needs. Only these namespaces see the changes. */
function prepareUser(): void {
  chownSync(folder, NOBODY, NOBODY);
  writeFileSync("/run/ids", "nobody:200000:65536\n");
  for (const file of ["/etc/subuid", "/etc/subgid"]) run("mount", "--bind", "/run/ids", file);
  run("mknod", "--mode=666", "/run/tun", "c", "10", "200");
  run("mount", "--bind", "/run/tun", "/dev/net/tun");
}

async function startEngine([program = "", ...words]: readonly string[]): Promise<void> {
  const logPath = join(folder, "engine.log");
  const log = openSync(logPath, "a");
  const engine = spawn(program, words, { ...user, env, stdio: ["ignore", log, log] });
  const untilMs = performance.now() + START_MS;
  while ((await askEngines([address], START_MS)).kind === "away") {
    if (engine.exitCode !== null || performance.now() > untilMs)
      throw new Error(`${program} does not start:\n${readFileSync(logPath, "utf8").slice(-2_000)}`);
    await delay(100);
  }
  const client = connect(address);
  const { Version, ApiVersion } = await client.version();
  const { Driver }: { Driver: string } = await client.info();
  process.stdout.write(`${name}: version ${Version}, API ${ApiVersion}, storage ${Driver}\n`);
}

run("ip", "link", "set", "lo", "up");
run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run");
run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm");
// Podman would keep its networks in /etc, and would ask for higher limits than a machine may allow.
writeFileSync(
  env.CONTAINERS_CONF,
  `[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[network]
network_backend = "netavark"
network_config_dir = "${folder}/networks"
`,
);
writeFileSync(
  env.CONTAINERS_REGISTRIES_CONF,
  '[[registry]]\nlocation = "127.0.0.1"\ninsecure = true\n',
);
if (kind.isRootless) prepareUser();
else run("mount", "--mkdir", "-t", "tmpfs", "-o", SMALL_DISK, "tmpfs", join(folder, "data"));
if (kind.command !== null) await startEngine(kind.command(folder, env.DOCKER_HOST));
// An ordinary user may not write into the repository.
const readOnly = ["--configLoader", "native", "--no-cache"];
const files = chosen.length > 0 ? chosen : kind.files;
const words = ["run", ...readOnly, "--no-file-parallelism", ...files];
const { status, error } = spawnSync("vitest", words, { ...user, env, stdio: "inherit" });
if (error !== undefined) throw error;
process.exit(status ?? 1);
