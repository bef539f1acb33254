import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type DevCluster, startDevCluster } from "../../cli/dev/cluster.ts";
import { orch } from "../../test/fixtures/orch-process.ts";

/** A process that prints so many lines of a web server each second. */
export function talker(linesPerS: number): readonly string[] {
  const program = `let n = 0; const began = Date.now();
    setInterval(() => { while (n < (Date.now() - began) * ${linesPerS / 1_000})
      console.log("GET /products/" + n++ + " 200 " + (n * 7919 % 90) + " ms, for a client at 203.0.113." + n % 250); }, 50)`;
  return [process.execPath, "-e", program];
}

export function startThree(): Promise<DevCluster> {
  return startDevCluster({ nodes: 3, driver: "process" });
}

/** Runs a command on the cluster, and returns its output. */
export async function ask({ hosts }: DevCluster, ...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await orch(words, { ORCH_HOST: hosts.join(",") });
  if (code !== 0) throw new Error(`orch ${words[0]} has failed: ${stderr}`);
  return stdout;
}

export async function submit(
  cluster: DevCluster,
  name: string,
  services: object,
  ...flags: string[]
): Promise<void> {
  const file = join(cluster.folder, `${name}.yaml`);
  writeFileSync(file, JSON.stringify({ name, services }));
  await ask(cluster, "run", file, ...flags);
}

export function shop(version: number): object {
  const idle = { command: "sleep 86400", stop_grace_period: "1s" };
  return {
    web: {
      command: talker(2),
      environment: { RELEASE: String(version) },
      deploy: { replicas: 3 + version },
    },
    api: { ...idle, deploy: { replicas: 3 } },
    worker: { ...idle, deploy: { replicas: 2 } },
    db: { ...idle, deploy: { placement: { constraints: ["node.hostname == n3"] } } },
  };
}
