import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { isAbsolute } from "node:path";
import { messageOf } from "../../../lib/errors.ts";
import { hostPort } from "./addresses.ts";
import { type Flag, usage } from "./flags.ts";

/** The paths of the user's certificate and of its key, both in PEM. */
export interface CertificateFiles {
  readonly cert: string;
  readonly key: string;
}

export interface ApiTlsSettings {
  readonly address: { readonly host: string; readonly port: number };
  readonly files: CertificateFiles | null;
}

/** Null if the API has no port with TLS. Throws OrchError usage. */
export function apiTlsSettings(one: (flag: Flag) => string): ApiTlsSettings | null {
  const pathOf = (flag: Flag): string | null => {
    const path = one(flag);
    if (path === "none") return null;
    if (isAbsolute(path)) return path;
    throw usage(flag, `"${path}" is not an absolute path`, "Begin the path with a slash.");
  };
  const [cert, key] = [pathOf("api-tls-cert"), pathOf("api-tls-key")];
  if ((cert === null) !== (key === null)) {
    const hint = "Give both --api-tls-cert and --api-tls-key, or set both to none.";
    throw usage(cert === null ? "api-tls-cert" : "api-tls-key", "the file is not named", hint);
  }
  if (one("api-tls") === "none") return null;
  const files = cert === null || key === null ? null : { cert, key };
  return { address: hostPort("api-tls", one("api-tls")), files };
}

/**
 * Throws OrchError usage unless the files can be used. Only new settings are checked, because a
 * lost certificate must not keep a node from starting.
 */
export function checkCertificateFiles(
  settings: ApiTlsSettings | null,
  isPortChosen: boolean,
): void {
  if (!isPortChosen)
    throw usage("api-tls-cert", "the API has no port with TLS", "Add --api-tls 0.0.0.0:7443.");
  if (!settings?.files) return;
  const { cert, key } = settings.files;
  try {
    const certificate = new X509Certificate(readFileSync(cert));
    if (!certificate.checkPrivateKey(createPrivateKey(readFileSync(key))))
      throw new Error("the key belongs to another certificate");
  } catch (error) {
    const hint = "Name files in PEM. The key must have no passphrase.";
    throw usage("api-tls-cert", `cannot use ${cert} with ${key}: ${messageOf(error)}`, hint);
  }
}
