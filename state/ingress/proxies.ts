import { parseJson } from "../../lib/json.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { isWorker } from "../nodes/role.ts";
import { ingressSettingsSchema, publishedPageSchema } from "../schemas/ingress/ingress.ts";
import { holds } from "../services/constraint.ts";
import type { IngressSettings } from "./routes.ts";

/** Whether a node is to run a proxy. Only such a node gets keys. */
export function runsProxy(settings: IngressSettings | null, node: NodeRecord | undefined): boolean {
  if (settings?.isEnabled !== true || node === undefined) return false;
  if (isWorker(node)) return settings.workers?.includes(node.id) === true;
  return settings.constraints.every((constraint) => holds(constraint, node));
}

/** Reads the content of the config with the settings. Null if it is not valid. */
export function settingsIn(base64url: string): IngressSettings | null {
  return contentIn(base64url, ingressSettingsSchema);
}

/** Reads the domain from the config of the page. Null if it is missing or not valid. */
export function pageIn(base64url: string | undefined): string | null {
  if (base64url === undefined) return null;
  return contentIn(base64url, publishedPageSchema)?.domain ?? null;
}

function contentIn<Value>(
  base64url: string,
  schema: { parse(json: unknown): Value },
): Value | null {
  try {
    const binary = atob(base64url.replaceAll("-", "+").replaceAll("_", "/"));
    const bytes = Uint8Array.from(binary, (letter) => letter.charCodeAt(0));
    return schema.parse(parseJson(new TextDecoder().decode(bytes)));
  } catch {
    return null;
  }
}

/** The ports on which the proxies listen, by `portName`. */
export function proxyPorts(settings: IngressSettings | null): readonly string[] {
  return settings?.isEnabled ? [`${settings.httpPort}/tcp`, `${settings.httpsPort}/tcp`] : [];
}
