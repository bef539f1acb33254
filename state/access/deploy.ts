import type { Fault } from "../../lib/errors.ts";
import type { Command } from "../command.ts";
import type { Tables } from "../tables/tables.ts";
import { roleFault, type Token } from "../tokens.ts";

/** Returns why a valid token with the role `deploy` may not send this command, or null. */
export function refuseDeploy(_tables: Tables, token: Token, _command: Command): Fault | null {
  return roleFault(token, "make this change");
}
