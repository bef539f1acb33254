import { fault, OrchError } from "../../../lib/errors.ts";
import {
  API_CA_SECRET,
  isBackupName,
  isIngressName,
  isJobSecretName,
  isReceiverName,
} from "../../../state/names.ts";
import { AUTHORITY, ROOT_ID } from "../../features/ingress/certificates/kinds.ts";
import { recordName } from "../../features/ingress/records.ts";

/** Returns the name of a config or secret that a user may remove. Throws OrchError `conflict`. */
export function removable(name: string): string {
  if (isBackupName(name)) {
    const message = `"${name}" belongs to a backup target`;
    throw new OrchError(fault("conflict", message, "Use `orch backup rm`.", { name }));
  }
  if (isReceiverName(name)) {
    const message = `"${name}" belongs to a receiver of notifications`;
    throw new OrchError(fault("conflict", message, "Use `orch notify rm`.", { name }));
  }
  if (isJobSecretName(name)) {
    const hint = "Use `orch env rm` or `orch git rm`.";
    throw new OrchError(fault("conflict", `"${name}" belongs to a job`, hint, { name }));
  }
  if (name === API_CA_SECRET) {
    const hint = "It cannot be removed, but only replaced.";
    throw new OrchError(fault("conflict", `"${name}" is the CA of the API`, hint, { name }));
  }
  // This is how a user replaces an internal root that has leaked or expires.
  if (!isIngressName(name) || name === recordName(AUTHORITY, ROOT_ID)) return name;
  const hint = "Use `orch cert rm` for a certificate of your own, or `orch ingress disable`.";
  throw new OrchError(fault("conflict", `"${name}" belongs to the ingress`, hint, { name }));
}
