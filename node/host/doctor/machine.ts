import { createSocket } from "node:dgram";
import { once } from "node:events";
import { faultOf, messageOf } from "../../../lib/errors.ts";
import { lostChainsHint } from "../../../runtime/docker/network-options.ts";
import { within } from "../../../io/waits.ts";
import type { CheckName, Finding } from "../../../contract/doctor.ts";
import { findListeners } from "../../features/overlay/listeners.ts";
import { ownAddresses } from "../../machine/machine.ts";
import { refuseTakenPorts } from "../../machine/ports.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import { probeAddress } from "../../network/address-probe.ts";
import { settingsObstacle, tunnelPort } from "../../features/overlay/requirements.ts";
import { checkDockerModule, checkEngine, findEngine } from "./engine.ts";
import { checkEngineSetup } from "./engine-setup.ts";
import { note, problem, type Subject } from "./finding.ts";
import { type Barrier, checkFirewall, checkZone } from "./firewall.ts";
import {
  checkBoot,
  checkClock,
  checkDataDisk,
  checkEngineDisk,
  checkPressure,
  doctorAsRoot,
  isClockSynchronized,
} from "./host.ts";
import { checkKernel, checkRange, checkTools, wantsOverlay } from "./overlay.ts";

/** All checks run at the same time. The full limit is longer than an engine may take. */
export const CHECK_MS = { quick: 1_000, full: 8_000 } as const;

export interface MachineReport {
  readonly findings: readonly Finding[];
  readonly barriers: readonly Barrier[];
  readonly isSynchronized: boolean | null;
}

/**
 * Checks this machine, and changes nothing on it. Never rejects. The quick form leaves out the
 * clock, the start at boot, and each check that takes long.
 */
export async function checkMachine(
  subject: Subject,
  depth: "quick" | "full",
): Promise<MachineReport> {
  const { settings } = subject;
  const isFull = depth === "full";
  const bounded = async (check: CheckName, work: Promise<Finding[]>): Promise<Finding[]> => {
    const failed = (why: string): Finding[] =>
      isFull ? [problem(check, `The check ${why}`, null, "Run `orch doctor` again.")] : [];
    const done = work.catch((error: unknown) => failed(`has failed: ${messageOf(error)}`));
    const limitMs = CHECK_MS[depth];
    return (await within(done, limitMs)) ?? failed(`did not end within ${limitMs / 1_000} s`);
  };
  const engine = findEngine(settings);
  const known: { barriers: Barrier[]; isSynchronized: boolean | null } = {
    barriers: [],
    isSynchronized: null,
  };
  const firewall = async (): Promise<Finding[]> => {
    const { findings, barriers } = await checkFirewall(subject);
    known.barriers = barriers;
    return findings;
  };
  const clock = async (): Promise<Finding[]> => {
    known.isSynchronized = await isClockSynchronized();
    return checkClock(known.isSynchronized);
  };
  const checks: (readonly [CheckName, boolean, () => Promise<Finding[]>])[] = [
    ["engine", true, async () => checkEngine(subject, await engine)],
    ["engine", isFull, async () => checkEngineSetup(await engine, wantsOverlay(settings))],
    ["tools", wantsOverlay(settings), checkTools],
    ["kernel", wantsOverlay(settings), () => checkKernel(subject)],
    ["kernel", isFull, async () => checkDockerModule(await engine)],
    ["kernel", isFull, checkPressure],
    ["firewall", isRoot(), firewall],
    ["firewall", isFull, () => checkZone(subject)],
    ["ports", subject.node !== "runs", () => checkOwnPorts(subject)],
    ["range", wantsOverlay(settings), () => checkRange(subject)],
    ["clock", isFull, clock],
    ["disk", true, () => checkDataDisk(subject)],
    ["disk", true, async () => checkEngineDisk(subject, await engine)],
    ["boot", isFull, async () => checkBoot(subject, await engine)],
  ];
  const running = checks.flatMap(([name, applies, work]) => (applies ? bounded(name, work()) : []));
  const findings = (await Promise.all(running)).flat();
  return { ...known, findings: [...findings, ...checkOverlay(subject, findings)] };
}

/** Says what keeps the overlay from working, unless the `other` findings explain it. */
function checkOverlay({ settings, overlay }: Subject, other: readonly Finding[]): Finding[] {
  const chosen = settingsObstacle(settings);
  if (chosen !== null) {
    const message = `The node has no overlay, because ${chosen.reason}`;
    if (isRoot() || !wantsOverlay(settings)) return [note("node", message, null, chosen.hint)];
    const without =
      "Without root, a node has no overlay, and the kernel and the firewall cannot be checked";
    return [note("node", without, doctorAsRoot())];
  }
  if (overlay === null) return [];
  const { facts, error, refusedPorts } = overlay;
  const findings = refusedPorts.map(({ port, reason }) =>
    problem(
      "ports",
      `The published port ${port} is not answered: ${reason}`,
      null,
      "Stop that program and repeat `orch run`, or publish another port.",
    ),
  );
  if (error !== null)
    findings.push(
      problem(
        "node",
        `The overlay is out of date, because ${error}`,
        null,
        lostChainsHint(error) ?? "The node tries again by itself.",
      ),
    );
  const isExplained = other.some(
    ({ check, severity }) =>
      (severity === "problem" && ["tools", "kernel", "range"].includes(check)) ||
      (severity === "note" && check === "engine"),
  );
  if (facts.kind === "off" && !isExplained)
    findings.push(
      problem("node", `The node has no overlay, because ${facts.reason}`, null, facts.hint),
    );
  return findings;
}

/** Tries to listen as the node would. The tunnel of a stopped node still has its port. */
async function checkOwnPorts({ settings, node }: Subject): Promise<Finding[]> {
  const findings: Finding[] = [];
  const refusal = await refuseTakenPorts(settings).then(() => null, faultOf);
  if (refusal !== null) {
    const { code, message, hint, details } = refusal;
    if (code !== "port-in-use") return [problem("ports", message, null, hint)];
    const probes = await Promise.all(
      ownAddresses({ ...settings, advertise: [] }, []).map(probeAddress),
    );
    if (probes.some(({ kind }) => kind === "node")) {
      const other = "To check that node, name its folder with --data-dir.";
      return [problem("ports", "A node with another data folder has the port", null, other)];
    }
    findings.push(
      await taken(`${String(details["address"]).split(":").at(-1)}/tcp`, message, hint),
    );
  }
  const udp = tunnelPort(settings.listen);
  if (node === "none" && wantsOverlay(settings) && !(await isFreeUdp(udp))) {
    const hint = "Or choose another port with --listen.";
    findings.push(await taken(`${udp}/udp`, `Another program uses UDP port ${udp}`, hint));
  }
  return findings;
}

async function taken(port: string, message: string, hint: string): Promise<Finding> {
  const nothingHeld = { site: null, heldPorts: new Set<string>() };
  const [listener] = await findListeners(nothingHeld, [port]).catch(() => []);
  const pid = listener?.pid;
  if (pid === undefined) return problem("ports", message, null, hint);
  // Process 1 holds the ports of systemd's socket units.
  const fix = pid === "1" ? "systemctl list-sockets" : `kill ${pid}`;
  return problem("ports", `${message}: ${listener?.program}`, fix, hint);
}

async function isFreeUdp(port: number): Promise<boolean> {
  await using socket = createSocket("udp4");
  return await once(socket.bind(port), "listening").then(
    () => true,
    () => false,
  );
}
