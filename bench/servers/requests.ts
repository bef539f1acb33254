import { outputOf } from "../../io/programs.ts";
import { IMAGE, on } from "../../test/fixtures/machine-image.ts";
import { median } from "../consensus/numbers.ts";
import { NGINX } from "../network/image.ts";
import { FORGET_CLOSED, NO_TIME_WAIT } from "../network/speed.ts";
import { heading, row } from "../network/table.ts";
import { say } from "../runtime/machine.ts";
import { ORCH, type Site, swarm } from "./site.ts";

const CONNECTIONS = 16;
const HOST_PORT = 8079;
const MODES = ["keep-alive", "close"];

/** Runs a command in the place of a client. */
type Runner = (command: string) => Promise<string>;
type Path = readonly [label: string, from: Runner, target: string];

const fromHere: Runner = (command) => outputOf("sh", ["-c", command]);

async function requestsPerS([label, from, target]: Path, flags: string): Promise<number> {
  const report = await from(`wrk -t1 -c${CONNECTIONS} --timeout 10 ${flags} http://${target}/`);
  if (/Socket errors|Non-2xx/.test(report)) say(`Requests have failed, ${label}:\n${report}`);
  return Number(/Requests\/sec:\s+([\d.]+)/.exec(report)?.[1]);
}

/** The callers run on the first server, and nginx on the second. */
export async function measureRequests(site: Site, seconds: number, rounds: number): Promise<void> {
  const [one, two] = site;
  const [plain, encrypted] = [swarm("plain"), swarm("encrypted")];
  const contenders = [ORCH, plain, encrypted];
  const paths: Path[] = [];
  for (const contender of contenders) {
    const { name, job, port } = contender;
    const direct = contender === plain ? [{ target: 80, published: HOST_PORT, mode: "host" }] : [];
    const caller = { image: IMAGE, command: "sleep 3600", stop_signal: "SIGKILL", deploy: on(one) };
    const ports = [`${port}:80`, ...direct];
    const far = { image: IMAGE, command: NGINX, ports, sysctls: [NO_TIME_WAIT], deploy: on(two) };
    await contender.deploy(one, { caller, far });
    const id = await one.sh(`docker ps -q -f 'name=${job}.caller'`);
    const fromCaller: Runner = (command) => one.sh(`docker exec ${id} ${command}`);
    if (direct.length > 0)
      paths.push(["between tasks: a host port", fromCaller, `${two.address}:${HOST_PORT}`]);
    paths.push([`between tasks: ${name}`, fromCaller, "far:80"]);
    // Swarm does not encrypt its routing mesh with this option.
    if (contender !== encrypted)
      paths.push([`from outside: ${name}`, fromHere, `${one.address}:${port}`]);
  }
  const samples = paths.map((path) => ({ path, rates: MODES.map((): number[] => []) }));
  for (let round = 0; round < rounds; round++)
    for (const [at, mode] of MODES.entries())
      for (const { path, rates } of samples) {
        await Promise.all([one, two].map(({ sh }) => sh(FORGET_CLOSED)));
        rates[at]?.push(await requestsPerS(path, `-d${seconds} -H 'Connection: ${mode}'`));
      }
  heading(`requests per second of ${CONNECTIONS} clients, medians`, ...MODES);
  for (const { path, rates } of samples.toSorted((a, b) => a.path[0].localeCompare(b.path[0])))
    row(path[0], ...rates.map((each) => median(each).toFixed(0)));
  for (const contender of contenders) await contender.remove(one);
}
