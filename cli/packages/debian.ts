import { writeFile } from "node:fs/promises";
import { buffer } from "node:stream/consumers";
import { constants, createGzip, createZstdCompress } from "node:zlib";
import { SCRIPTS } from "../completion/scripts.ts";
import { packTar, type Parts, under } from "./archive.ts";
import type { DebianFacts } from "./bundle-facts.ts";
import { type Architecture, DEB_MAGIC } from "./package-file.ts";

interface DebianPlan {
  readonly facts: DebianFacts;
  readonly architecture: Architecture;
  /** A self-contained installation, which the package puts in /usr/lib/orch. */
  readonly installation: Parts;
  /** Of zstd, which Debian 12 and Ubuntu 22.04 read, and which is many times faster than xz. */
  readonly level: number;
}

/** Writes a Debian package. It needs no dpkg, so that any laptop can do it. */
export async function writeDebianPackage(file: string, plan: DebianPlan): Promise<void> {
  const { facts, architecture, installation, level } = plan;
  const data = packTar({
    ...under("./usr/lib/orch", installation),
    ...under("./usr", {
      "bin/orch": { link: "../lib/orch/bin/orch" },
      "lib/systemd/system/orch.service": { text: facts.unit },
      "share/bash-completion/completions/orch": { text: SCRIPTS.bash },
      "share/zsh/vendor-completions/_orch": { text: SCRIPTS.zsh },
      "share/fish/vendor_completions.d/orch.fish": { text: SCRIPTS.fish },
      "share/doc/orch/copyright": { link: "../../../lib/orch/LICENSE" },
      "share/doc/orch/docs": { link: "../../../lib/orch/docs" },
    }),
  });
  const sizeKib = Math.ceil(data.sizeBytes / 1_024);
  const text = `${facts.control}Architecture: ${architecture}\nInstalled-Size: ${sizeKib}\n`;
  const scripts = Object.entries(facts.scripts).map(([name, script]) => [name, { text: script }]);
  const control = packTar(under(".", { control: { text }, ...Object.fromEntries(scripts) }));
  const params = { [constants.ZSTD_c_compressionLevel]: level, [constants.ZSTD_c_checksumFlag]: 1 };
  const zstd = createZstdCompress({ params, chunkSize: 2 ** 20 });
  await writeFile(file, [
    DEB_MAGIC,
    ...member("debian-binary", Buffer.from("2.0\n")),
    ...member("control.tar.gz", await buffer(control.tar.pipe(createGzip()))),
    ...member("data.tar.zst", await buffer(data.tar.pipe(zstd))),
  ]);
}

/** A member of an `ar` file: name, time, owner, group, mode and size, then padded content. */
function member(name: string, content: Buffer): readonly (string | Buffer)[] {
  const fields = [
    name.padEnd(16),
    "0".padEnd(12),
    "0".padEnd(6),
    "0".padEnd(6),
    "100644".padEnd(8),
  ];
  const header = `${fields.join("")}${String(content.length).padEnd(10)}\`\n`;
  return [header, content, "\n".repeat(content.length % 2)];
}
