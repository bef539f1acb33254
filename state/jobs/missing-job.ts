import { type Fault, fault } from "../../lib/errors.ts";
import { didYouMean } from "../../lib/suggest.ts";
import { someInWords } from "../../lib/words.ts";
import type { Job } from "./job.ts";

/** The fault for an unknown job. Users of Compose often name a service without its job. */
export function missingJob(name: string, jobs: ReadonlyMap<string, Job>): Fault {
  const services = [...jobs.values()]
    .filter(({ spec }) => spec.services.some((service) => service.name === name))
    .map((job) => `${job.name}.${name}`);
  const hint =
    services.length === 0
      ? didYouMean(name, jobs.keys(), "orch job ls")
      : `Did you mean ${services.length === 1 ? "the service" : "one of"} ${someInWords(services)}?`;
  return fault("not-found", `There is no job "${name}"`, hint, { job: name });
}
