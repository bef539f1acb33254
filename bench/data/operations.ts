import { assert } from "../../lib/assert.ts";
import { messageOf } from "../../lib/errors.ts";
import { DEFAULT_BYTES_PER_SECOND } from "../../state/data/protection.ts";
import type { Lab } from "../../test/fixtures/servers/lab.ts";
import type { Server } from "../../test/fixtures/servers/server.ts";
import { say } from "../runtime/machine.ts";
import type { Shape } from "./shapes.ts";
import { IDLE, orch, prune, secondsOf, STEP_S } from "./site.ts";

/*
 * Times each command beside the plain tool for the same work. orch flushes what it writes, so the
 * tool's time includes a flush too. Each command is the first of its kind for the data.
 */

export const OPERATIONS = [
  "snapshot",
  "undo",
  "clone",
  "down",
  "copy",
  "move",
  "backup",
  "restore",
] as const;
type Operation = (typeof OPERATIONS)[number];

const GOAL = { factor: 2, extraS: 2, growth: 12 } as const;
const VOLUMES = "/var/lib/docker/volumes";
/** Without compression, holes would travel as zeros. */
const RSYNC = "rsync -aHAXS --numeric-ids -z --compress-choice=zstd --compress-level=1";
const KEYS = "--password-file /root/password --ssh-key /root/.ssh/id_ed25519";

export interface Choice {
  readonly operations: readonly string[];
  /** A command or tool that takes longer counts as failed. */
  readonly limitS: number;
}

interface Contest {
  readonly command: string;
  readonly tool: string;
  /** The tool's script, and the server that runs it. */
  readonly byHand: readonly [Server, string];
  /** The job that the command starts on a server, and then watches for five more seconds. */
  readonly starts?: readonly [Server, string];
}

/** Returns whether all goals are met. */
export async function measureOperations(
  lab: Lab,
  shapes: readonly Shape[],
  choice: Choice,
): Promise<boolean> {
  for (const server of lab.servers) {
    await server.put(lab.laptop.path("/root/.ssh"));
    await server.sh("echo not-a-secret >/root/password");
  }
  const trials = shapes.map((shape, index) => new Trial(lab, shape, `job${index}`, choice));
  for (const trial of trials) await trial.run();
  let isMet = trials.every((trial) => trial.isMet);
  const [few, many] = trials.filter(({ shape }) => shape.files !== undefined);
  for (const [operation, manyS] of many?.seconds ?? []) {
    const growth = manyS / (few?.seconds.get(operation) ?? Number.NaN);
    isMet &&= growth <= GOAL.growth;
    say(`${operation}: ten times the files take ${growth.toFixed(1)} times as long (goal: 12)`);
  }
  return isMet;
}

/** Takes one job with data of one shape through the operations. */
class Trial {
  readonly shape: Shape;
  readonly seconds: Map<Operation, number> = new Map();
  isMet = true;
  readonly #lab: Lab;
  readonly #job: string;
  readonly #choice: Choice;
  #home: Server;
  #other: Server;

  constructor(lab: Lab, shape: Shape, job: string, choice: Choice) {
    this.#lab = lab;
    this.shape = shape;
    this.#job = job;
    this.#choice = choice;
    [this.#home, this.#other] = [lab.server(1), lab.server(2)];
  }

  async run(): Promise<void> {
    say(`\n${this.shape.title}`);
    await this.#deploy();
    const steps = [
      [["snapshot", "undo"], () => this.#snapshot()],
      [["clone", "down"], () => this.#clone()],
      [["copy"], () => this.#copy()],
      [["move"], () => this.#move()],
      [["backup", "restore"], () => this.#backUp()],
    ] as const;
    for (const [operations, step] of steps) {
      if (!operations.some((each) => this.#wants(each))) continue;
      await step().catch(async (error: unknown) => {
        this.isMet = false;
        say(`  ${operations.join(" or ")} has failed: ${messageOf(error)}`);
        await this.#home.attempt(`orch volume cancel ${this.#job}_v0`);
      });
      await this.#tidy();
    }
    await orch(this.#lab, `down -v -y ${this.#job}`);
  }

  get #folders(): string {
    return `${VOLUMES}/${this.#job}_v*`;
  }

  async #deploy(): Promise<void> {
    const names = Array.from({ length: this.shape.volumes }, (_, index) => `v${index}`);
    const main = { ...IDLE, volumes: names.map((name) => `${name}:/${name}`) };
    const volumes = Object.fromEntries(names.map((name) => [name, {}]));
    const compose = JSON.stringify({ services: { main }, volumes });
    await this.#lab.laptop.sh(`orch run --name ${this.#job} -`, compose, STEP_S);
    if ((await this.#home.attempt(`ls -d ${this.#folders}`)).code !== 0) this.#swap();
    for (const name of names)
      await this.shape.fill(this.#home, `${VOLUMES}/${this.#job}_${name}/_data`);
  }

  async #snapshot(): Promise<void> {
    const [job, copy] = [this.#job, this.#plainCopy()];
    await this.#contest("snapshot", { ...copy, command: `snapshot create ${job}` });
    if (this.#wants("undo")) {
      const command = `snapshot restore -y ${job}`;
      await this.#contest("undo", { ...copy, command, starts: [this.#home, job] });
    }
    await orch(this.#lab, `snapshot rm ${job} $(orch snapshot ls -q ${job})`);
  }

  async #clone(): Promise<void> {
    const [copy, twin] = [this.#plainCopy(), `twin-${this.#job}`];
    const command = `job clone ${this.#job} ${twin}`;
    await this.#contest("clone", { ...copy, command, starts: [this.#home, twin] });
    if (this.#wants("down") && !this.#wants("clone")) await this.#home.sh(copy.byHand[1]);
    const byHand = [this.#home, "rm -r /var/by-hand"] as const;
    await this.#contest("down", { command: `down -v -y ${twin}`, tool: "rm -r", byHand });
  }

  #copy(): Promise<void> {
    const limit = `--bwlimit=${DEFAULT_BYTES_PER_SECOND / 1024}`;
    return this.#contest("copy", {
      command: `volume copy ${this.#job}_v0`,
      tool: `rsync ${limit}`,
      byHand: [this.#other, `${RSYNC} ${limit} '${this.#home.name}:${this.#folders}' /var/by-hand`],
    });
  }

  async #move(): Promise<void> {
    await this.#contest("move", {
      command: `volume move ${this.#job}_v0 ${this.#other.name}`,
      tool: "rsync",
      byHand: [this.#other, `${RSYNC} '${this.#home.name}:${this.#folders}' /var/by-hand`],
      starts: [this.#other, this.#job],
    });
    this.#swap();
  }

  /** The laptop has both repositories. */
  async #backUp(): Promise<void> {
    const [job, home, { laptop }] = [this.#job, this.#home, this.#lab];
    const server = `sftp:root@${laptop.host}:/var/repositories`;
    const restic = `restic -q -p /root/password -r ${server}/by-hand`;
    await home.sh(`orch backup add far ${server}/orch ${KEYS} --every never; ${restic} init`);
    try {
      await this.#contest("backup", {
        command: `backup run far --job ${job}`,
        tool: "restic backup",
        byHand: [home, `${restic} backup ${this.#folders}`],
      });
      if (!this.#wants("restore")) return;
      if (!this.#wants("backup")) await home.sh(`${restic} backup ${this.#folders}`, "", STEP_S);
      await this.#contest("restore", {
        command: `volume restore -y ${job}_v0`,
        tool: "restic restore",
        byHand: [home, `${restic} restore latest --sparse --target /var/by-hand`],
        starts: [home, job],
      });
    } finally {
      await home.attempt("orch backup rm far");
      await laptop.sh("rm -rf /var/repositories");
    }
  }

  #plainCopy(): Pick<Contest, "tool" | "byHand"> {
    const script = `mkdir /var/by-hand; cp -a ${this.#folders} /var/by-hand`;
    return { tool: "cp -a", byHand: [this.#home, script] };
  }

  /** An operation that was not chosen runs without its tool, because the next one needs it. */
  async #contest(operation: Operation, { command, tool, byHand, starts }: Contest): Promise<void> {
    const [{ limitS }, [server, script]] = [this.#choice, byHand];
    const run = (): Promise<string> => this.#home.sh(`orch ${command}`, "", limitS);
    if (!this.#wants(operation)) {
      await run();
      return;
    }
    if (operation !== "down") await server.sh("rm -rf /var/by-hand");
    await this.#flush();
    const plainS = await secondsOf(() => server.sh(script, "", limitS));
    const toolS = plainS + (await secondsOf(() => server.sh("sync -f /var")));
    await this.#flush();
    const [begunMs, wholeS] = [Date.now(), await secondsOf(run)];
    const orchS = starts === undefined ? wholeS : ((await startMs(...starts)) - begunMs) / 1000;
    assert(orchS > 0, "the command has started the service");
    const goalS = GOAL.factor * toolS + GOAL.extraS;
    this.seconds.set(operation, orchS);
    this.isMet &&= orchS <= goalS;
    const ending = starts === undefined ? "" : ` until it runs, ${wholeS.toFixed(1)} s in all`;
    say(
      `  ${operation}: ${orchS.toFixed(1)} s${ending}; ${tool}: ${toolS.toFixed(1)} s, ${plainS.toFixed(1)} s before its flush; goal: ${goalS.toFixed(1)} s, ${orchS <= goalS ? "met" : "MISSED"}`,
    );
  }

  /** Deletes all that would spare the next operation some work, or run beside it. */
  async #tidy(): Promise<void> {
    await prune(this.#lab);
    for (const server of this.#lab.servers) await server.sh("rm -rf /var/by-hand");
  }

  async #flush(): Promise<void> {
    await Promise.all(this.#lab.all.map((each) => each.sh("sync -f /var")));
  }

  #wants(operation: Operation): boolean {
    return this.#choice.operations.includes(operation);
  }

  #swap(): void {
    [this.#home, this.#other] = [this.#other, this.#home];
  }
}

async function startMs(server: Server, job: string): Promise<number> {
  const container = `$(docker ps -q --filter volume=${job}_v0)`;
  return Date.parse(await server.sh(`docker inspect -f '{{.State.StartedAt}}' ${container}`));
}
