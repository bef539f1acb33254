import { readFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import type { Problem } from "../../compose/document/problem.ts";

/**
 * Warns if Docker's own tools would give a proxy to the containers of a job that names none. orch
 * does not add it, because calls between the services would then go to the proxy too. `job` is
 * the text that is sent to the node.
 */
export function proxyWarnings(job: string, environment: NodeJS.ProcessEnv): readonly Problem[] {
  if (!/\bimage\b/u.test(job) || /(?:https?|ftp|all|no)_proxy/iu.test(job)) return [];
  const path = join(environment["DOCKER_CONFIG"] || join(homedir(), ".docker"), "config.json");
  if (!hasProxy(path, environment["DOCKER_HOST"] ?? "")) return [];
  const message = `containers do not get the proxy in ${path}, as they would from Docker Compose`;
  const hint =
    "If a service needs it, add HTTP_PROXY, HTTPS_PROXY and NO_PROXY to its `environment`.";
  return [{ path: "", file: "", line: 0, column: 0, message, hint }];
}

function hasProxy(path: string, host: string): boolean {
  try {
    const { proxies } = JSON.parse(readFileSync(path, "utf8"));
    const { httpProxy, httpsProxy, ftpProxy, allProxy } = proxies[host] ?? proxies.default;
    return [httpProxy, httpsProxy, ftpProxy, allProxy].some(Boolean);
  } catch {
    // There is no such file or section.
    return false;
  }
}
