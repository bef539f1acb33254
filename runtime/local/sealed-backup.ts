import { z } from "zod";
import { fault, OrchError, orNull } from "../../lib/errors.ts";
import { parseJson } from "../../lib/json.ts";
import { open, seal } from "./sealing.ts";

/*
 * A sealed backup is a text, so that it survives whatever a plain one does:
 *
 *   {"orchBackup": 2, …}   the salt of the passphrase, and a value that tells a wrong one
 *   …                      each line of a plain backup (state/snapshot/backup.ts), sealed
 *
 * A line opens only under its own number, and the last one says that it is the last. So no line
 * can be changed, moved or left out without the key. Keys are in base64url.
 */
const headSchema = z.object({ orchBackup: z.literal(2), salt: z.string(), check: z.string() });

/** Returns a function that takes each plain line in order, and returns the text to write for it. */
export function backupSealer(key: string, salt: string): (line: string) => string {
  const bytes = Buffer.from(key, "base64url");
  const head = { orchBackup: 2, salt, check: seal(bytes, nameOf(1), new Uint8Array()) };
  let number = 1;
  return (line) => {
    const before = number === 1 ? `${JSON.stringify(head)}\n` : "";
    return `${before}${seal(bytes, nameOf(++number), Buffer.from(line))}\n`;
  };
}

/**
 * Yields the plain lines of any backup, and calls `keyFor` if it is sealed. Error messages call the
 * backup `name`. Throws OrchError `invalid` if the key is wrong, or `data-damaged`.
 */
export async function* openedBackup(
  lines: AsyncIterable<string> | Iterable<string>,
  name: string,
  keyFor: (salt: string) => Promise<string>,
): AsyncGenerator<string> {
  let key: Buffer | null = null;
  let number = 0;
  for await (const line of lines) {
    const head = ++number === 1 ? headSchema.safeParse(orNull(() => parseJson(line))).data : null;
    if (head) {
      key = Buffer.from(await keyFor(head.salt), "base64url");
      if (openLine(key, 1, head.check) !== null) continue;
      const message = `${name} cannot be opened: the backup has another passphrase`;
      throw new OrchError(fault("invalid", message, "Use the passphrase of the backup."));
    }
    const plain = key === null ? line : openLine(key, number, line);
    if (plain === null) {
      const message = `${name}: line ${number} of the backup was changed or cut off`;
      throw new OrchError(fault("data-damaged", message, "Use another backup."));
    }
    yield plain;
  }
}

function openLine(key: Uint8Array, number: number, sealed: string): string | null {
  return orNull(() => Buffer.from(open(key, nameOf(number), sealed)).toString());
}

/** No secret has a name with spaces, so the same key can seal the backup's secrets. */
function nameOf(number: number): string {
  return `line ${number} of a backup`;
}
