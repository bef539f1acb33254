import type { DomainView, PageView, ProxyView } from "../../../contract/ingress.ts";
import { type Fault, faultOf } from "../../../lib/errors.ts";
import type { Ingress } from "./ingress.ts";

export interface IngressSurvey {
  /** Those that should run, so there is none while the ingress is not enabled. */
  readonly proxies: readonly ProxyView[];
  /** Without those of stopped services. */
  readonly routes: readonly DomainView[];
  readonly page?: PageView | undefined;
  /** Why one of the lists is missing. */
  readonly fault: Fault | null;
}

export type Surveyed = Pick<Ingress, "status" | "domains">;

/** Asks what the metrics and `orch doctor` need. It never throws, so their other parts stay. */
export async function surveyIngress(ingress: Surveyed, timeoutMs: number): Promise<IngressSurvey> {
  const faults: Fault[] = [];
  const missing = (error: unknown): null => {
    faults.push(faultOf(error));
    return null;
  };
  const [status, domains] = await Promise.all([
    ingress.status(timeoutMs).catch(missing),
    ingress.domains(timeoutMs).catch(missing),
  ]);
  const proxies = status?.settings?.isEnabled === true ? status.proxies : [];
  return {
    proxies: proxies.filter(({ state }) => state !== "off"),
    routes: domains?.filter(({ state }) => state !== "stopped") ?? [],
    page: status?.page,
    fault: faults[0] ?? null,
  };
}
