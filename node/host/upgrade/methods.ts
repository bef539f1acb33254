import { readdirSync, realpathSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import {
  ADOPT_SCRIPT,
  CURRENT_LINK,
  SWITCH_SCRIPT,
  UNPACK_SCRIPT,
  versionFolder,
  VERSIONS_FOLDER,
} from "../../../runtime/layout.ts";
import { textOf } from "../systemd/systemd.ts";
import { type Attempt, FILES, NEW_PACKAGE, OLD_COPY } from "../systemd/upgrade-attempt.ts";
import { type BuildFacts, buildOf, run, runScript } from "../systemd/programs.ts";

/** How one kind of installation is replaced. Every step throws an Error that says why it failed. */
export interface Method {
  /** The folder whose disk gets the new version. */
  readonly home: string;
  /** Unpacks `NEW_PACKAGE` where it disturbs nothing, and runs it. */
  stage(
    version: string,
    sha256: string,
  ): Promise<{ readonly staged: string; readonly build: BuildFacts }>;
  /** Writes `OLD_COPY` and whatever else `restore` needs. `root` is the running installation. */
  keepOld(root: string): Promise<unknown>;
  /** This and `restore` may restart the node. */
  install(staged: string): Promise<unknown>;
  /** Undoes an `install`, however far it came. It can be repeated. */
  restore(): Promise<unknown>;
  /** Deletes the versions that nobody needs any more. */
  tidy(staged: string, isInstalled: boolean): Promise<unknown>;
}

export const DEB_ROOT = "/usr/lib/orch";
const OLD_DEB = `${FILES}/old.deb`;
/** How long another program, such as unattended-upgrades, may keep dpkg's lock. */
const LOCK_MS = 120_000;
const LOCK_LOOK_MS = 2_000;

/**
 * The machine may have its version in no package, so this makes one from the installed files. With
 * it, dpkg's records go back together with the files. Some machines leave out all documents.
 */
const REPACK_SCRIPT = `set -eu
umask 022
tree=${FILES}/tree
mkdir -p $tree/DEBIAN
dpkg-query --listfiles orch | grep '^/[^.]' |
  tar -c --no-recursion --ignore-failed-read -T - 2>/dev/null | tar -x -C $tree
dpkg-query --status orch | grep -Ev '^(Status|Config-Version):' >$tree/DEBIAN/control
for name in $(dpkg-query --control-list orch); do
  dpkg-query --control-show orch "$name" >"$tree/DEBIAN/$name"
  chmod 755 "$tree/DEBIAN/$name"
done
dpkg-deb -Znone --build $tree ${OLD_DEB}
mv $tree${DEB_ROOT} ${OLD_COPY}
rm -rf $tree`;

/** apt is not used, because it may download or remove other packages. */
async function dpkgInstall(file: string): Promise<unknown> {
  const endMs = performance.now() + LOCK_MS;
  for (;;) {
    try {
      return await run("dpkg", "--install", file);
    } catch (error) {
      if (!/lock.* locked/.test(messageOf(error)) || performance.now() > endMs) throw error;
      await delay(LOCK_LOOK_MS);
    }
  }
}

function field(name: string): Promise<string> {
  return run("dpkg-deb", "--field", NEW_PACKAGE, name);
}

async function refuseUninstallable(): Promise<void> {
  if ((await field("Package")) !== "orch") throw new Error("it is not an orch package");
  if ((await run("dpkg-query", "--show", "--showformat=${db:Status-Want}", "orch")) === "hold") {
    const hint = "Run `apt-mark unhold orch` there.";
    throw new OrchError(fault("conflict", "The package orch is on hold", hint));
  }
  const needed = await field("Depends");
  if (needed === (await run("dpkg-query", "--show", "--showformat=${Depends}", "orch"))) return;
  const plan = await run("apt-get", "--simulate", "satisfy", needed).catch(() => null);
  if (plan !== null && !/^Inst /m.test(plan)) return;
  const hint = `Run \`apt-get satisfy '${needed}'\` there.`;
  throw new OrchError(fault("conflict", "The new version needs packages that are missing", hint));
}

const deb: Method = {
  home: DEB_ROOT,
  stage: async () => {
    const trial = `${FILES}/trial`;
    await run("dpkg-deb", "--extract", NEW_PACKAGE, trial);
    await refuseUninstallable();
    const build = await buildOf(`${trial}${DEB_ROOT}/bin/orch`);
    await rm(trial, { recursive: true });
    return { staged: NEW_PACKAGE, build };
  },
  keepOld: () => runScript(REPACK_SCRIPT),
  install: dpkgInstall,
  restore: () => dpkgInstall(OLD_DEB),
  tidy: () => Promise.resolve(),
};

/** Names the folder of the version that ran before the switch. */
const PREVIOUS = `${FILES}/previous`;
const KEEP_SCRIPT = `set -eu
mkdir ${OLD_COPY}
cd "$1"
cp -a bin dist libexec ${OLD_COPY}
case $1 in ${VERSIONS_FOLDER}/*) echo "$1" >${PREVIOUS} ;; esac`;
/** An archive that ran in /opt/orch itself has a folder only after `ADOPT_SCRIPT`. */
const NOTE_PREVIOUS_SCRIPT = `set -eu
[ ! -e ${PREVIOUS} ] || exit 0
readlink -e ${CURRENT_LINK} >${PREVIOUS}.new
sync ${PREVIOUS}.new
mv ${PREVIOUS}.new ${PREVIOUS}
sync ${FILES}`;

function previousFolder(): string | null {
  return textOf(PREVIOUS)?.trim() ?? null;
}

const archive: Method = {
  home: "/opt/orch",
  stage: async (version, sha256) => {
    const staged = versionFolder(version, sha256);
    await runScript(UNPACK_SCRIPT, NEW_PACKAGE, staged);
    return { staged, build: await buildOf(`${staged}/bin/orch`) };
  },
  keepOld: (root) => runScript(KEEP_SCRIPT, root),
  install: async (staged) => {
    await runScript(ADOPT_SCRIPT);
    await runScript(NOTE_PREVIOUS_SCRIPT);
    await runScript(SWITCH_SCRIPT, staged);
  },
  restore: async () => {
    const previous = previousFolder();
    if (previous !== null) await runScript(SWITCH_SCRIPT, previous);
  },
  tidy: async (staged, isInstalled) => {
    const current = await run("readlink", "-m", CURRENT_LINK);
    const all = readdirSync(VERSIONS_FOLDER).map((name) => join(VERSIONS_FOLDER, name));
    const unused = (isInstalled ? all : all.filter((folder) => folder === staged)).filter(
      (folder) => ![current, previousFolder()].includes(realpathSync(folder)),
    );
    for (const folder of unused) await rm(folder, { recursive: true, force: true });
  },
};

export const METHODS: Readonly<Record<Attempt["kind"], Method>> = { deb, archive };
