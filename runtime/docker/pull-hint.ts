import type { Credentials } from "./credentials.ts";

/** Whether the engine's message says that the login to the registry is missing or was refused. */
export function isDenied(text: string): boolean {
  return /unauthorized|(?<!permission )denied|forbidden|no basic auth|authentication required|incorrect username|invalid username/iu.test(
    text,
  );
}

/** Engines have no codes for these failures, so their messages decide. The first match counts. */
const HINTS: readonly (readonly [RegExp, string])[] = [
  [/no space left/iu, "Free some space on the disk of that node's engine."],
  [
    /toomanyrequests|rate limit/iu,
    "HOST limits the number of pulls. Wait, or run `orch registry login HOST` for a higher limit.",
  ],
  [
    /no matching manifest|no match for platform|specified platform/iu,
    "The image was not built for this platform. Change `platform`, or add a constraint on node.platform.arch.",
  ],
  [
    /x509|HTTP response to HTTPS/iu,
    "Give that node's engine the certificate of HOST, or list HOST in its insecure-registries.",
  ],
  [
    /manifest unknown|not found|name unknown/iu,
    "HOST does not have this image. Check its name and its tag.",
  ],
  [
    /dial tcp|no such host|timeout|deadline exceeded|connection re|no answer|EOF/iu,
    "Check that the engine of that node can reach HOST.",
  ],
];

/** Says what to do about the engine's message. Empty if the cause is not known. */
export function pullHint(text: string, host: string, credentials: Credentials): string {
  if (!isDenied(text))
    return HINTS.find(([pattern]) => pattern.test(text))?.[1].replaceAll("HOST", host) ?? "";
  const login = `run \`orch registry login ${host}\``;
  switch (credentials.kind) {
    case "none":
      return `Check the name of the image. If the image is private, ${login}.`;
    case "broken":
      return `The node sent no login, because ${credentials.problem}. Correct this, or ${login}.`;
    case "found":
      return `The node sent ${credentials.source}. Check the name of the image, or ${login} with an account that may read it.`;
  }
}
