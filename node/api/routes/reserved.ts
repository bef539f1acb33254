import { fault, OrchError } from "../../../lib/errors.ts";
import { isIngressName } from "../../../state/names.ts";

/** Returns the name of a config or secret that a user may remove. Throws OrchError `conflict`. */
export function removable(name: string): string {
  if (!isIngressName(name)) return name;
  const hint = "Use `orch cert rm` for a certificate of your own, or `orch ingress disable`.";
  throw new OrchError(fault("conflict", `"${name}" belongs to the ingress`, hint, { name }));
}
