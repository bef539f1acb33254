import * as fc from "fast-check";
import { expect, test } from "vitest";
import { contentBytes } from "../../state/config-content.ts";
import { KEY_BYTES, open, seal } from "./sealing.ts";

const keys = fc.uint8Array({ minLength: KEY_BYTES, maxLength: KEY_BYTES });
const contents = fc.uint8Array({ maxLength: 200 });

test("a sealed content opens again, and the same content always gives the same bytes", async () => {
  await fc.assert(
    fc.property(keys, fc.string(), contents, (key, name, content) => {
      const sealed = seal(key, name, content);
      expect(new Uint8Array(open(key, name, sealed))).toEqual(content);
      expect(seal(key, name, content)).toBe(sealed);
      expect(contentBytes("secret", sealed)).toBe(content.length);
    }),
  );
});

function refuses(attempt: () => unknown): void {
  const isMissing = expect.objectContaining({ code: "key-missing" });
  expect(attempt).toThrow(expect.objectContaining({ fault: isMissing }));
  expect(attempt).not.toThrow("hunter2");
}

test("another key, another name or a changed byte is refused without the content", () => {
  const content = new TextEncoder().encode("hunter2");
  const key = new Uint8Array(KEY_BYTES).fill(1);
  const sealed = seal(key, "db", content);
  expect(Buffer.from(open(key, "db", sealed)).toString()).toBe("hunter2");
  refuses(() => open(new Uint8Array(KEY_BYTES).fill(2), "db", sealed));
  refuses(() => open(key, "api", sealed));
  refuses(() => open(key, "db", ""));
  const bytes = Buffer.from(sealed, "base64url");
  for (let at = 0; at < bytes.length; at++) {
    const changed = Buffer.from(bytes);
    changed[at] = (changed[at] ?? 0) ^ 1;
    refuses(() => open(key, "db", changed.toString("base64url")));
  }
});
