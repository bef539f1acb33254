import { present } from "../../lib/assert.ts";
import type { LocalView } from "../../contract/local.ts";
import type { ServiceAddressView } from "../../contract/overlay.ts";
import { serverOnEach } from "../../test/fixtures/machine-image.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { type Sample, Traffic } from "../../test/fixtures/traffic.ts";
import { NGINX } from "./image.ts";
import { heading, row } from "./table.ts";

/** The timeout ends before TCP sends a SYN again, so each connection to the lost machine fails. */
const PACE = { everyMs: 10, timeoutMs: 900 };
/** So many good samples in a row take longer than the timeout. */
const CALM = 200;

/** A container of another machine keeps asking for `tasks.web`, and connects to `web`. */
export async function measureLoss(machines: Machines, rounds: number): Promise<void> {
  await machines
    .at(1)
    .put("loss", { services: { web: serverOnEach(3, 9000, { command: NGINX }) } });
  heading("From the loss until its last use, in ms", "lookup", "connection", "goal");
  for (let round = 0; round < rounds; round++)
    for (const fault of ["power loss", "cut"] as const)
      for (const isManager of [false, true]) await lose(machines, fault, isManager);
  await machines.at(1).sh("orch job rm --force loss");
}

async function lose(
  machines: Machines,
  fault: "power loss" | "cut",
  isManager: boolean,
): Promise<void> {
  const tasks = await machines.containers("loss.web", 3);
  const views = await Promise.all(
    tasks.map(({ machine }) => machine.get<LocalView>("/debug/raft")),
  );
  const leads = (at: number): boolean => views[at]?.role === "leader";
  const victim = present(
    tasks.find((_, at) => leads(at) === isManager),
    "there is a manager",
  );
  const caller = present(
    tasks.find((each, at) => each !== victim && !leads(at)),
    "there are three",
  );
  const lookup = `dns://${await caller.nameServer()}/tasks.web`;
  // The name `web` would give a replica its own address.
  const services = await caller.machine.get<ServiceAddressView[]>("/v1/services");
  const targets = [lookup, `http://${services.find(({ name }) => name === "loss.web")?.address}`];
  const traffic = new Traffic(caller, { ...PACE, targets });
  const isWhole = ({ isOk, target, text }: Sample): boolean =>
    isOk && (target !== lookup || text.split(" ").length === 3);
  const isAffected = ({ isOk, text }: Sample): boolean =>
    !isOk || text.split(" ").includes(victim.address);
  await traffic.next(CALM / 2, isWhole);

  const lostMs = Date.now();
  if (fault === "cut") victim.machine.cut();
  else await victim.machine.powerOff();
  await traffic.next(CALM, (sample) => !isAffected(sample));
  const lastUses = targets.map((target) => {
    const affected = traffic.samples.filter((each) => each.target === target && isAffected(each));
    return Math.max(0, ...affected.map(({ atMs }) => atMs - lostMs));
  });
  row(
    `${fault} of ${isManager ? "the manager" : "another node"}`,
    ...lastUses,
    fault === "cut" ? 5_000 : 2_000,
  );

  if (fault === "cut") victim.machine.heal();
  else await victim.machine.boot();
  await traffic.next(CALM, isWhole);
  await traffic.stop();
}
