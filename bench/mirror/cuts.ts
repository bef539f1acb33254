import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { SOON } from "../../test/fixtures/databases/drill.ts";
import {
  allBack,
  type Holders,
  longestGapS,
  mirrored,
} from "../../test/fixtures/databases/mirrors.ts";
import { PGDATA } from "../../test/fixtures/databases/postgres.ts";
import { until } from "../../test/fixtures/node-process.ts";
import type { Lab } from "../../test/fixtures/servers/lab.ts";
import { CLIENT, COMPOSE_FILE, importImages } from "../../test/fixtures/wordpress.ts";
import { openRecipe, replicasOf } from "./recipe.ts";
import type { Server } from "../../test/fixtures/servers/server.ts";
import { say } from "../runtime/machine.ts";

const GOAL_S = { owner: 10, mirror: 5 } as const;
const CLIENT_S = 7_200;
const MIRROR = { "x-orch": { data: { mirror: true } } };

/** No health check, and no key of orch. */
export const PLAIN_POSTGRES = {
  image: "postgres:17",
  environment: { POSTGRES_PASSWORD_FILE: "/etc/debian_version" },
  volumes: [`data:${PGDATA}`],
};

export function fileOf(db: object, isMirrored = true): string {
  return JSON.stringify({ ...(isMirrored && MIRROR), services: { db }, volumes: { data: {} } });
}

export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? NaN;
}

interface Database {
  readonly job: string;
  /** Waits until writes are on two disks. With `isWhole`, any server can be lost then. */
  readonly holders: (isWhole: boolean) => Promise<Holders>;
  /** What the database logs when its own recovery has ended. The recipe restarts none. */
  readonly readyLine?: string;
  /** Runs on the laptop. It asks each server in turn, and prints each key that one confirms. */
  readonly client: string;
  /** These run in the service `db`. The first prints all keys, and the second fails on damage. */
  readonly keys: string;
  readonly check: string;
}

/** It writes to all servers at once, so that it waits for no dead one. */
function pythonClient({ servers }: Lab, write: string): string {
  return `docker run -i --network host debian:13-slim python3 - ${servers.map(({ host }) => host).join(" ")} <<'END'
import os, psycopg, sys, threading, time, urllib.request
def write(host):
    while True:
        key = f"{host}-{time.time_ns()}"
        try:
            ${write}
            os.write(1, f"{key}\\n".encode())
        except Exception:
            pass
        time.sleep(0.1)
threads = [threading.Thread(target=write, args=[host]) for host in sys.argv[1:]]
for each in threads: each.start()
for each in threads: each.join()
END`;
}

const SQLITE = `import http.server, sqlite3
db = sqlite3.connect("/data/db", isolation_level=None)
db.executescript("pragma journal_mode = wal; create table if not exists entries (key)")
print("opened", flush=True)
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        db.execute("insert into entries values (?)", [self.path[1:]])
        self.send_response(204)
        self.end_headers()
http.server.HTTPServer(("", 8000), Handler).serve_forever()`;

function inSqlite(code: string): string {
  return `python3 -c "import sqlite3; ask = sqlite3.connect('/data/db').execute; ${code}"`;
}

async function inPostgres(lab: Lab, job: string): Promise<Omit<Database, "holders">> {
  const exec = `orch exec --user postgres ${job}.db`;
  await lab.laptop.sh(`until ${exec} pg_isready -qh 127.0.0.1; do sleep 1; done
    ${exec} psql -c "create table entries (key text primary key); alter user postgres password 'bench'"`);
  const connect = `psycopg.connect(host=host, user="postgres", password="bench", connect_timeout=2, tcp_user_timeout=2000, keepalives_idle=1, keepalives_interval=1)`;
  const write = `with ${connect} as db: db.execute("insert into entries values (%s)", [key])`;
  return {
    job,
    client: pythonClient(lab, write),
    keys: `psql -U postgres -Atc "select key from entries"`,
    check: "pg_amcheck -U postgres --install-missing --heapallindexed postgres",
  };
}

export const DATABASES: Readonly<Record<string, (lab: Lab) => Promise<Database>>> = {
  async postgres(lab) {
    const file = fileOf({ ...PLAIN_POSTGRES, ports: ["5432:5432"] });
    await lab.laptop.sh("orch run --name pg -", file, 900);
    const holders = (): Promise<Holders> => mirrored(lab, "pg_data");
    return { ...(await inPostgres(lab, "pg")), holders, readyLine: "ready to accept connections" };
  },
  async recipe(lab) {
    await openRecipe(lab);
    const holders = (isWhole: boolean): Promise<Holders> => replicasOf(lab, isWhole ? 2 : 1);
    return { ...(await inPostgres(lab, "recipe")), holders };
  },
  async mariadb(lab) {
    await importImages(lab.laptop);
    const file = JSON.stringify({ ...MIRROR, ...JSON.parse(COMPOSE_FILE) });
    await lab.laptop.sh("mkdir -p blog/uploads; cd blog; cat >compose.yaml; orch run", file, 900);
    const hosts = lab.servers.map(({ host }) => host);
    await lab.laptop.sh(`URL=http://${hosts[0]}; ${CLIENT}; until install_site; do sleep 1; done`);
    return {
      job: "blog",
      holders: () => mirrored(lab, "blog_db_data"),
      readyLine: "ready for connections",
      client: `${CLIENT.replace("-m 30", "--connect-timeout 1 -m 2")}
        for host in ${hosts.join(" ")}; do
          while URL=http://$host word=w$host-$(date +%s%N); do
            if comment $word 2>/dev/null; then echo $word; fi; sleep 0.3
          done &
        done; wait`,
      keys: "mariadb -Ne 'SELECT comment_content FROM wordpress.wp_comments'",
      check: `sh -c "mariadb -Ne 'CHECK TABLE wp_comments, wp_posts, wp_options EXTENDED' wordpress | grep -c OK | grep -x 3"`,
    };
  },
  async sqlite(lab) {
    const command = ["python3", "-c", SQLITE];
    const service = { image: "debian:13-slim", command, init: true, volumes: ["data:/data"] };
    await lab.laptop.sh(
      "orch run --name lite -",
      fileOf({ ...service, ports: ["8000:8000"] }),
      900,
    );
    return {
      job: "lite",
      holders: () => mirrored(lab, "lite_data"),
      readyLine: "opened",
      client: pythonClient(lab, `urllib.request.urlopen(f"http://{host}:8000/{key}", timeout=1)`),
      keys: inSqlite("[print(key) for key, in ask('select key from entries')]"),
      check: inSqlite("assert ask('pragma integrity_check').fetchall() == [('ok',)]"),
    };
  },
};

function all(values: readonly number[]): string {
  return values.map((each) => each.toFixed(1)).join(" ");
}

/** The time from the start of the database's container to its `readyLine`. */
async function recoveryS(owner: Server, job: string, readyLine: string): Promise<number> {
  const script = `id=$(docker ps -q --filter 'name=${job}[_-]db')
    docker inspect -f '{{.State.StartedAt}}' $id
    docker logs -t $id 2>&1 | grep '${readyLine}' | sed -n '1s/ .*//p'`;
  const [startedAt = "", readyAt = ""] = (await owner.sh(script)).split("\n");
  return (Date.parse(readyAt) - Date.parse(startedAt)) / 1_000;
}

/** Each second cut also hits the manager. Returns whether the goals were met. */
export async function measureCuts(
  lab: Lab,
  name: string,
  { job, holders: holdersOf, readyLine, client, keys, check }: Database,
  cuts: number,
): Promise<boolean> {
  const [confirmed, timesMs]: [string[], number[]] = [[], []];
  const writer = lab.laptop.spawn(client, CLIENT_S);
  writer.stderr.resume();
  createInterface(writer.stdout).on(
    "line",
    (key) => confirmed.push(key) + timesMs.push(Date.now()),
  );
  const goesOn = async (): Promise<void> => {
    const wanted = confirmed.length + 20;
    await until(
      () => `${name} confirms nothing`,
      () => confirmed.length > wanted || null,
      SOON.timeout,
    );
  };
  const gaps = { owner: [] as number[], mirror: [] as number[] };
  const recoveries: number[] = [];
  let lost = 0;
  // The first start of an image writes settings without a flush.
  await delay(10_000);
  for (const [round, role] of [
    ...Array<"owner">(cuts).fill("owner"),
    "mirror" as const,
  ].entries()) {
    await allBack(lab);
    const holders = await holdersOf(true);
    const manager = round % 2 === 0 ? holders.third : holders[role];
    await lab.laptop.sh(`orch cluster transfer ${manager.name}`);
    await goesOn();
    const sinceMs = Date.now();
    await holders[role].powerOff();
    const { owner } = await holdersOf(false);
    await goesOn();
    gaps[role].push(longestGapS(timesMs, sinceMs));
    if (role === "owner" && readyLine) recoveries.push(await recoveryS(owner, job, readyLine));
    const before = [...confirmed];
    const stored = new Set((await owner.sh(`orch exec ${job}.db ${keys}`)).split("\n"));
    lost = before.filter((key) => !stored.has(key)).length;
    await owner.sh(`orch exec ${job}.db ${check}`);
    await holders[role].powerOn();
  }
  say(`${name}: ${lost} of ${confirmed.length} confirmed writes lost, and each check has passed`);
  say(
    `  owner lost:  median ${median(gaps.owner).toFixed(1)} s without writes (${all(gaps.owner)})`,
  );
  if (readyLine) say(`  of that, its own recovery: median ${median(recoveries).toFixed(1)} s`);
  say(`  mirror lost: ${all(gaps.mirror)} s`);
  await allBack(lab);
  await lab.laptop.sh(
    `orch down ${job} --volumes --yes; docker ps -q | xargs -r docker kill; pkill -f '[x]mlrpc' || true`,
  );
  const isQuick = median(gaps.owner) <= GOAL_S.owner && median(gaps.mirror) <= GOAL_S.mirror;
  return lost === 0 && (isQuick || name === "recipe");
}
