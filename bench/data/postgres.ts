import { assert } from "../../lib/assert.ts";
import { inPostgres, PGDATA } from "../../test/fixtures/databases/postgres.ts";
import { containerOf, detailsOf, folderOf } from "../../test/fixtures/databases/volumes.ts";
import { until } from "../../test/fixtures/node-process.ts";
import type { Lab } from "../../test/fixtures/servers/lab.ts";
import type { Server } from "../../test/fixtures/servers/server.ts";
import { importShopImages } from "../../test/fixtures/shop/images.ts";
import { quantile } from "../consensus/numbers.ts";
import { say } from "../runtime/machine.ts";
import { deploy, move, orch, prune, secondsOf, STEP_S, submit } from "./site.ts";

const JOB = "db";
/** The size of an empty database with its log, and what each step of pgbench's scale adds. */
const SIZE_MB = { empty: 40, step: 15.7 } as const;
const COPIES = 3;
const SNAPSHOTS = 3;
const SERVICE = {
  image: "postgres:17",
  environment: { POSTGRES_PASSWORD_FILE: "/etc/hostname" },
  stop_grace_period: "60s",
} as const;
const FILE_SYSTEMS = [
  [3, "XFS"],
  [1, "ext4"],
] as const;

/** A Postgres on the cluster, under pgbench. */
export class Postgres {
  readonly #lab: Lab;
  #home: Server;
  #sizeMb: number | null = null;
  #releases = 0;

  constructor(lab: Lab) {
    this.#lab = lab;
    this.#home = lab.server(1);
  }

  /** Starts it if it does not run yet, and gives it tables of about this size. Its log is extra. */
  async fill(sizeMb: number): Promise<void> {
    if (this.#sizeMb === sizeMb) return;
    if (this.#sizeMb === null) {
      await importShopImages(this.#lab.laptop);
      await deploy(this.#lab, JOB, SERVICE, PGDATA);
      await this.#ready();
    }
    this.#sizeMb = sizeMb;
    await this.#exec(
      `pgbench -iq -s ${Math.max(1, Math.round((sizeMb - SIZE_MB.empty) / SIZE_MB.step))}`,
    );
  }

  async measureMove(): Promise<void> {
    await prune(this.#lab);
    const sizeMb = Number.parseInt(
      await this.#home.sh(`sync -f /var; du -sBMB ${folderOf(JOB)}`),
      10,
    );
    const restartS = await this.#downtimeS(() => this.#restart());
    const to = this.#lab.server(this.#home === this.#lab.server(1) ? 2 : 1);
    let wholeS = 0;
    const moveS = await this.#downtimeS(async () => {
      wholeS = await secondsOf(() => this.#moveTo(to));
    });
    say(
      `Postgres, ${sizeMb} MB: down for ${moveS.toFixed(1)} s in a move of ${wholeS.toFixed(0)} s, and for ${restartS.toFixed(1)} s in a restart (goal: 3 s more)`,
    );
  }

  async measurePauses(): Promise<void> {
    for (const [number, fileSystem] of FILE_SYSTEMS) {
      await this.#moveTo(this.#lab.server(number));
      const stop = await this.#load("-c 4");
      const pausesMs: (number | null)[] = [];
      for (let copy = 0; copy < COPIES; copy++) {
        await orch(this.#lab, `volume copy ${JOB}_data`);
        pausesMs.push((await detailsOf(this.#lab, JOB)).pauseMs);
      }
      await stop();
      say(
        `Pauses under pgbench, ${this.#sizeMb} MB on ${fileSystem}: ${pausesMs.join(", ")} ms (goal: under 1,000)`,
      );
    }
  }

  /** Gives it another image, first without a snapshot and then with one. */
  async measureSnapshots(): Promise<void> {
    for (const [number, fileSystem] of FILE_SYSTEMS) {
      await this.#moveTo(this.#lab.server(number));
      await prune(this.#lab);
      const [plainS, withS]: [number[], number[]] = [[], []];
      let addedMb = 0;
      for (let round = 0; round < SNAPSHOTS; round++) {
        plainS.push(await this.#downtimeS(() => this.#release(false)));
        const beforeMb = await this.#usedMb();
        withS.push(await this.#downtimeS(() => this.#release("required")));
        addedMb = (await this.#usedMb()) - beforeMb;
        await orch(this.#lab, `snapshot rm ${JOB} $(orch snapshot ls -q ${JOB})`);
      }
      const usualS = quantile(plainS, 0.5);
      const added = withS.map((each) => (each - usualS).toFixed(2)).join(", ");
      say(
        `Snapshots of ${this.#sizeMb} MB on ${fileSystem}: ${added} s more than the ${usualS.toFixed(1)} s of an update without one (goal at 400 MB: under 1), and ${addedMb} MB of disk`,
      );
    }
  }

  /** The copy by hand is not flushed, and is made while nothing writes. */
  async measureClones(): Promise<void> {
    for (const [number, fileSystem] of FILE_SYSTEMS) {
      await this.#moveTo(this.#lab.server(number));
      await prune(this.#lab);
      const image = await this.#home.sh(`docker inspect -f '{{.Image}}' ${containerOf(JOB)}`);
      const byHand = `cp -a ${folderOf(JOB)} /var/by-hand; rm /var/by-hand/postmaster.pid
        docker run -d --name by-hand --network none -v /var/by-hand:${PGDATA} ${image}`;
      const [handS, cloneS]: [number[], number[]] = [[], []];
      for (let round = 0; round < SNAPSHOTS; round++) {
        handS.push(await this.#untilAcceptsS(byHand, "by-hand"));
        await this.#home.sh("docker rm -f by-hand; rm -r /var/by-hand");
        cloneS.push(await this.#untilAcceptsS(`orch job clone ${JOB} twin`, containerOf("twin")));
        await orch(this.#lab, "down -v -y twin");
      }
      const [hand, clone] = [quantile(handS, 0.5), quantile(cloneS, 0.5)];
      say(
        `Clones of ${this.#sizeMb} MB on ${fileSystem}: ${clone.toFixed(1)} s, and ${hand.toFixed(1)} s by hand: ${(clone / hand).toFixed(2)} times (goal: 1.5)`,
      );
    }
  }

  async #untilAcceptsS(script: string, container: string): Promise<number> {
    await this.#home.sh("sync -f /var");
    const begunMs = Date.now();
    await this.#home.sh(script, "", STEP_S);
    const line = await this.#home.sh(
      `until docker logs -t ${container} 2>&1 | grep 'ready to accept'; do sleep 0.5; done`,
    );
    return (Date.parse(line.split(" ")[0] ?? "") - begunMs) / 1000;
  }

  async #release(snapshot: false | "required"): Promise<void> {
    const image = `postgres:release-${++this.#releases}`;
    const dockerfile = `FROM ${SERVICE.image}\nLABEL release=${this.#releases}`;
    await this.#lab.laptop.sh(`docker build --quiet --tag ${image} -`, dockerfile);
    await submit(this.#lab, JOB, { ...SERVICE, image, volumes: [`data:${PGDATA}`] }, { snapshot });
    await this.#ready();
  }

  async #usedMb(): Promise<number> {
    return Number.parseInt(
      await this.#home.sh("sync -f /var; df -BMB --output=used /var | tail -1"),
      10,
    );
  }

  /** The time from the last of 20 transactions a second until the next Postgres takes clients. */
  async #downtimeS(interrupt: () => Promise<void>): Promise<number> {
    const stop = await this.#load("--rate 20");
    await interrupt();
    await stop();
    const lastS = Number(
      await this.#sql("select extract(epoch from max(mtime)) from pgbench_history"),
    );
    const line = await this.#home.sh(
      `docker logs -t ${containerOf(JOB)} 2>&1 | grep 'ready to accept' | tail -1`,
    );
    const downtimeS = Date.parse(line.split(" ")[0] ?? "") / 1000 - lastS;
    assert(downtimeS > 0, "Postgres has started after the last transaction");
    return downtimeS;
  }

  /** Starts pgbench, and waits for its first 40 transactions. Returns a function that ends it. */
  async #load(flags: string): Promise<() => Promise<void>> {
    await this.#sql("truncate pgbench_history");
    // It ends with an error when it loses its connection.
    const ended = this.#exec(`pgbench -n -T ${STEP_S} ${flags}`).catch(() => "");
    await this.#until("select count(*) >= 40 from pgbench_history");
    return async () => {
      await this.#sql(
        "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'pgbench'",
      );
      await ended;
    };
  }

  async #moveTo(server: Server): Promise<void> {
    await move(this.#lab, JOB, server);
    this.#home = server;
    await this.#ready();
  }

  async #restart(): Promise<void> {
    // A move needs a new container too.
    await orch(this.#lab, `restart --recreate ${JOB}`);
    await this.#ready();
  }

  #ready(): Promise<void> {
    // The server of a first start has no TCP, and ends soon.
    return this.#until(
      "select length(setting) > 0 from pg_settings where name = 'listen_addresses'",
    );
  }

  async #until(query: string): Promise<void> {
    const look = async (): Promise<true | null> =>
      (await this.#sql(query).catch(() => "")) === "t" || null;
    await until(() => `Postgres does not confirm: ${query}`, look, 120_000, 500);
  }

  #sql(query: string): Promise<string> {
    return this.#exec(`psql -Atc "${query}"`);
  }

  #exec(command: string): Promise<string> {
    return inPostgres(this.#home, JOB, command, STEP_S);
  }
}
