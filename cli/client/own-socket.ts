import { lstatSync, realpathSync } from "node:fs";

/**
 * Returns the socket's path without symbolic links, because these could change after the check.
 * Throws an error with the code EPERM unless the socket belongs to this user or to root. In a
 * folder that everybody can write to, such as /tmp, another user could replace the socket of a
 * node, and would then receive jobs with their passwords.
 */
export function ownSocket(path: string): string {
  const real = realpathSync(path);
  const { uid } = lstatSync(real);
  if (uid === 0 || uid === process.getuid?.()) return real;
  const message = `it belongs to user ${uid}, so run the command as that user`;
  throw Object.assign(new Error(message), { code: "EPERM" });
}
