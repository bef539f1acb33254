import { readFile } from "node:fs/promises";
import { createSecureContext } from "node:tls";
import { messageOf } from "../../../lib/errors.ts";
import type { CertificateFiles } from "../../machine/settings/api-tls.ts";
import type { KeyPair } from "../ingress/certificates/kinds.ts";

/** The user's certificate and key. Each connection reads them, so a renewal needs no restart. */
export class UserFiles {
  readonly #files: CertificateFiles;
  readonly #log: (line: string) => void;
  #good: KeyPair | null = null;
  #problem: string | null = null;

  constructor(files: CertificateFiles, log: (line: string) => void) {
    this.#files = files;
    this.#log = log;
  }

  /** The last pair that fitted, because two files never change at once. Null if none has. */
  async current(): Promise<KeyPair | null> {
    try {
      const chain = await readFile(this.#files.cert, "utf8");
      const key = await readFile(this.#files.key, "utf8");
      if (chain !== this.#good?.chain || key !== this.#good.key) {
        if (chain === "" || key === "") throw new Error("a file is empty");
        createSecureContext({ cert: chain, key, ca: [] });
        this.#good = { chain, key };
      }
      this.#problem = null;
    } catch (error) {
      const instead = this.#good === null ? "the cluster's" : "the previous";
      const problem = `Cannot use ${this.#files.cert} and its key, so the API has ${instead} certificate: ${messageOf(error)}`;
      if (problem !== this.#problem) this.#log(problem);
      this.#problem = problem;
    }
    return this.#good;
  }
}
