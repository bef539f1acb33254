import type { Prng } from "../../lib/prng.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { serviceSpec } from "../fixtures/cluster.ts";
import { awaits, ONCE } from "../fixtures/release-cluster.ts";

/* The job of lineage-drill.ts. Its two volumes have different services, so they can part. */

export const STORE = "store";
export const BOOKS = `${STORE}_books`;
export const VOLUMES = [BOOKS, `${STORE}_photos`] as const;

/** What stays the same in all releases. */
export interface StoreTerms {
  readonly protection: NonNullable<ServiceSpec["protection"]>[number];
  readonly isStubborn: boolean;
}

/** The releases that have last changed the image of the database, and the migration. */
export interface Release {
  readonly image: number;
  readonly step: number;
  readonly stepFails: boolean;
}

export function drawTerms(prng: Prng): StoreTerms {
  const protection = {
    target: null,
    copies: prng.between(1, 2),
    everyMs: 10_000,
    ...(prng.chance(500) && { recover: { afterMs: 0, maxAgeMs: 600_000 } }),
    ...(prng.chance(300) && ({ snapshot: "required" } as const)),
  };
  return { protection, isStubborn: prng.chance(500) };
}

function inRelease(release: number): Partial<ServiceSpec> {
  return {
    image: `sim:${release}`,
    command: ["run"],
    stopGraceMs: 2_000,
    restart: { condition: "any", delayMs: 1_000, maxAttempts: null, windowMs: 5_000 },
  };
}

export function servicesOf(terms: StoreTerms, { image, step, stepFails }: Release): ServiceSpec[] {
  const keeps = (name: string): Partial<ServiceSpec> => ({
    partition: "at-most-one",
    protection: [terms.protection],
    volumes: [
      { kind: "named", name, target: `/${name}`, readOnly: false, driver: null, shared: false },
    ],
  });
  const migration = { ...ONCE, command: ["exit", stepFails ? "1" : "0", "after", "1500"] };
  return [
    serviceSpec("db", {
      ...inRelease(image),
      ...keeps("books"),
      ...(terms.isStubborn && { command: ["stubborn"] }),
    }),
    serviceSpec("gallery", { ...inRelease(0), ...keeps("photos") }),
    serviceSpec("migrate", { ...inRelease(step), ...migration, ...awaits("db", "started") }),
    serviceSpec("web", { ...inRelease(step), ...awaits("migrate") }),
  ];
}

export function releaseOf(spec: Pick<ServiceSpec, "image"> | undefined): number {
  return Number(spec?.image?.split(":")[1] ?? 0);
}

/** Returns the release of the service with this name. */
export function releaseIn(services: readonly ServiceSpec[], name: string): number {
  return releaseOf(services.find((each) => each.name === name));
}
