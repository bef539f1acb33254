import type { Hook } from "../../state/spec.ts";
import type { Reading } from "../document/problem.ts";
import { readCommand, readEnvironment, readWorkingDir } from "./program.ts";
import {
  type Field,
  type Fields,
  listItems,
  readBoolean,
  readerOf,
  readSection,
  readWord,
  refuse,
} from "./reading.ts";
import { HOOK } from "./sections.ts";

export const MAX_HOOKS = 100;

/** Reads `post_start` or `pre_stop`. */
export function readHooks(reading: Reading, field: Field): readonly Hook[] {
  return listItems(reading, field, MAX_HOOKS).flatMap((item) => {
    const hook = readHook(reading, readSection(reading, item, HOOK));
    if (hook.command.length > 0) return [hook];
    refuse(reading, item, "a hook needs a command", "Write `- command: ./script.sh`.");
    return [];
  });
}

/** Reads the keys that all hooks have. The command is empty if there is none. */
export function readHook(reading: Reading, fields: Fields): Hook {
  const at = readerOf(reading, fields);
  const user = at("user", readWord);
  const privileged = at("privileged", readBoolean);
  const workingDir = at("working_dir", readWorkingDir);
  const environment = at("environment", readEnvironment);
  return {
    command: at("command", readCommand) ?? [],
    ...(user === null ? {} : { user }),
    ...(privileged === null ? {} : { privileged }),
    ...(workingDir === null ? {} : { workingDir }),
    ...(environment === null ? {} : { environment }),
  };
}
