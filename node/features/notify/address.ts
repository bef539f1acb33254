import { z } from "zod";
import { type ReceiverInput, receiverInputSchema } from "../../../contract/receivers.ts";
import { fault, OrchError, orNull } from "../../../lib/errors.ts";
import type { ReceiverSettings } from "../../../state/receivers.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { receiverSettingsSchema } from "../../../state/schemas/receiver.ts";

const DELAY_MS = { message: 30_000, heartbeat: 60_000 } as const;
/** Those of nodemailer. */
const DEFAULT_PORTS: Readonly<Record<string, number>> = {
  "http:": 80,
  "https:": 443,
  "smtp:": 587,
  "smtps:": 465,
};

/** The content of a receiver's secret. */
export const addressSchema = z.object({
  kind: receiverSettingsSchema.shape.kind,
  url: z.string(),
  to: z.array(z.string()),
  from: z.string(),
});
export interface Address extends DataOf<typeof addressSchema> {}

/** Throws OrchError `invalid`. No error repeats the address, because it is a secret. */
export function readReceiver(input: ReceiverInput): {
  readonly address: Address;
  readonly settings: ReceiverSettings;
} {
  const url = /[\s\p{Cc}]/u.test(input.url) ? null : URL.parse(input.url);
  const isValid = url !== null && url.protocol in DEFAULT_PORTS && url.hostname !== "";
  // A "#", "?" or "/" in a password would make a part of it the host.
  if (!isValid || url.hash !== "" || orNull(() => loginOf(url)) === null || isCut(url))
    throw invalid(
      "The address is not a valid http, https, smtp or smtps URL",
      "Examples: https://ntfy.sh/TOPIC, smtp://USER:PASSWORD@HOST:587. In a user or password, write signs such as # / ? % as %23 %2F %3F %25.",
    );
  const isMail = url.protocol.startsWith("smtp");
  const { kind = isMail ? "email" : kindOf(url), to = [], topics } = input;
  if (isMail !== (kind === "email"))
    throw invalid(
      `The address does not fit the kind ${kind}`,
      "E-mail needs smtp:// or smtps://, and the other kinds need http:// or https://.",
    );
  if (isMail && to.length === 0) throw invalid("E-mail needs a recipient", "Add --to ADDRESS.");
  if (!isMail && (input.to ?? input.from) !== undefined)
    throw invalid("Only e-mail has recipients and a sender", "Leave out --to and --from.");
  if (kind === "ntfy" && !/\/[\w-]{1,64}$/u.test(url.pathname))
    throw invalid("The address has no topic of ntfy", "Write https://HOST/TOPIC.");
  const from = input.from ?? receiverInputSchema.shape.from.safeParse(loginOf(url).user).data;
  const delayMs = input.delayMs ?? DELAY_MS[kind === "heartbeat" ? kind : "message"];
  return {
    address: { kind, url: url.href, to, from: from ?? to[0] ?? "" },
    settings: { kind, host: url.host.slice(0, 300), delayMs, ...(topics && { topics }) },
  };
}

function isCut({ protocol, pathname, search }: URL): boolean {
  return protocol.startsWith("smtp") && (pathname.length > 1 || search !== "");
}

function kindOf({ hostname }: URL): Address["kind"] {
  if (hostname === "hooks.slack.com") return "slack";
  if (/(?:^|\.)discord(?:app)?\.com$/u.test(hostname)) return "discord";
  if (hostname === "hc-ping.com") return "heartbeat";
  return hostname.startsWith("ntfy.") ? "ntfy" : "json";
}

export function loginOf({ username, password }: URL): { user: string; pass: string } {
  return { user: decodeURIComponent(username), pass: decodeURIComponent(password) };
}

export function serverOf({ hostname, port, protocol }: URL): { host: string; port: number } {
  const host = hostname.replaceAll(/[[\]]/gu, "");
  return { host, port: Number(port) || (DEFAULT_PORTS[protocol] ?? 0) };
}

function invalid(message: string, hint: string): OrchError {
  return new OrchError(fault("invalid", message, hint));
}
