import { lstatSync, realpathSync } from "node:fs";
import { buildConnector } from "./undici.ts";

/**
 * Connects to a unix socket only if it belongs to this user or to root. In a folder that everybody
 * can write to, such as /tmp, another user could replace the socket of a node, and would then
 * receive jobs with their passwords.
 */
export function ownSocketConnector(
  path: string,
  timeoutMs: number,
): ReturnType<typeof buildConnector> {
  return (options, callback) => {
    try {
      buildConnector({ socketPath: ownSocket(path), timeout: timeoutMs })(options, callback);
    } catch (error) {
      callback(error instanceof Error ? error : new Error(String(error)), null);
    }
  };
}

/**
 * Returns the socket's path without symbolic links, because these could change after the check.
 * Throws an error with the code EPERM if the socket belongs to another user.
 */
export function ownSocket(path: string): string {
  const real = realpathSync(path);
  const { uid } = lstatSync(real);
  if (uid === 0 || uid === process.getuid?.()) return real;
  const message = `it belongs to user ${uid}, so run the command as that user`;
  throw Object.assign(new Error(message), { code: "EPERM" });
}
