import { join } from "node:path";
import { HOOK_PATH } from "../../../../state/names.ts";
import { INNER_FOLDER, innerAddress, type ProxySetup, text } from "./setup.ts";

/* How HAProxy passes the webhooks of git hosts to this node. They need no route, only a domain. */

export const HOOK_ROUTE: string = `acl hook var(txn.path) -m beg ${HOOK_PATH}
      http-request set-var(txn.pool) str(hook) if hook known !crooked`;
export const TO_HOOK = "use_backend hook if hook";

export function hookSection(setup: ProxySetup): string {
  return `
    backend hook
      option http-server-close
      timeout server 30s
      timeout queue 10s
      http-error status 503 ${text("This node takes no webhooks now.")}
      server hook ${innerAddress(setup, "hook")} maxconn 8
  `;
}

/** `folder` is that of HAProxy. */
export function hookSocket(folder: string): string {
  return join(folder, INNER_FOLDER, "hook.sock");
}
