import { HIDDEN_VALUE } from "../../lib/words.ts";
import type { ServiceDiffView } from "./history.ts";

/** The keys with free text, which is where passwords are. Hooks and volumes have some of them. */
const PRIVATE_KEY =
  /(?:^|\.)(?:environment|command|entrypoint|test|verify|labels|annotations|headers|options|driver_opts)(?:\.|$)/;
/** Below these keys are names that users choose, such as `test`, and no free text. */
const NAMED_KEY = /^(?:configs|secrets|depends_on)\./;

/** Says which values differ but not what they are, because plans end up in logs that many read. */
export function withoutValues(services: readonly ServiceDiffView[]): readonly ServiceDiffView[] {
  return services.map((service) => ({
    ...service,
    keys: service.keys.map(({ key, from, to }) =>
      PRIVATE_KEY.test(key) && !NAMED_KEY.test(key)
        ? { key, from: hide(from), to: hide(to) }
        : { key, from, to },
    ),
  }));
}

function hide(value: string | null): string | null {
  return value === null ? null : HIDDEN_VALUE;
}
