import { z } from "zod";
import { isPlainServiceName, jobNameFrom, NAME } from "../../state/names.ts";
import { STACK_LABEL, stackLabels } from "../../state/swarm/names.ts";
import type { References, ServiceReference } from "./references.ts";
import { type Identity, unlessEmpty } from "./row.ts";
import { type DockerSpec, dockerSpecSchema, struct } from "./shape.ts";

type Labels = Readonly<Record<string, string>>;

export const MAX_NAME = 63;

const nameSchema = struct({ Name: z.string() });

/** Returns what follows `<stack>_` in a name, or null if the name has another form. */
export function nameInStack(stack: string, name: string): string | null {
  const rest = name.slice(stack.length + 1);
  return name.startsWith(`${stack}_`) && /^[A-Za-z0-9]/.test(rest) ? rest : null;
}

/** Removes the stack's label if the service has it anyway, and a label without a name. */
export function ownLabels(labels: Labels | undefined, identity: Identity): Labels | undefined {
  const implied = stackLabels(identity.job, identity);
  const own = Object.entries(labels ?? {}).filter(
    ([key, value]) => key !== "" && implied[key] !== value,
  );
  return unlessEmpty(Object.fromEntries(own));
}

/** The identity of the service `name` of `job`, given its name and labels in Docker's spec. */
export function identityIn(job: string, name: string, { Name, Labels }: DockerSpec): Identity {
  const isImplied = Labels[STACK_LABEL] === job && Name === `${job}_${name}`;
  return isImplied ? { job, name } : { job, name, swarmName: Name };
}

/**
 * Chooses the job and the name of a new service. If Docker's name is taken, returns the service
 * that has it, so that the replicated state refuses the new one.
 */
export function newIdentity({ services, namesInJob }: References, spec: DockerSpec): Identity {
  const twin = services(spec.Name).find(
    ({ name }) => name.toLowerCase() === spec.Name.toLowerCase(),
  );
  if (twin !== undefined) return identityIn(twin.job, twin.service, spec);
  const stack = spec.Labels[STACK_LABEL] ?? "";
  const sibling = (): ServiceReference | undefined =>
    stack === "" ? undefined : services(stack).find((each) => each.stack === stack);
  const jobs = (name: string): readonly string[] => services(name).map(({ job }) => job);
  const job = NAME.test(stack)
    ? stack
    : (sibling()?.job ?? freeName(jobNameFrom(stack) || jobNameFrom(spec.Name), jobs));
  const short = nameInStack(stack, spec.Name) ?? "";
  const taken = (name: string): readonly string[] => namesInJob(job, name);
  return identityIn(job, freeName(isPlainServiceName(short) ? short : spec.Name, taken), spec);
}

/** Gives the body of a request this name if it has none. */
export function withName(body: unknown, Name: string): unknown {
  // To parse the whole spec is slow, and nearly every body has a name.
  if (nameSchema.safeParse(body).data?.Name) return body;
  const { data } = dockerSpecSchema.safeParse(body);
  return data?.Name === "" ? { ...data, Name } : body;
}

function freeName(wanted: string, namesLike: (name: string) => readonly string[]): string {
  const isTaken = (name: string): boolean =>
    namesLike(name).some((each) => each.toLowerCase() === name.toLowerCase());
  let name = wanted;
  for (let number = 2; isTaken(name); number++)
    name = `${wanted.slice(0, MAX_NAME - `-${number}`.length)}-${number}`;
  return name;
}
