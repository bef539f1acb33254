/*
 * Where an archive of orch is installed. Each version has its own folder, and one link chooses
 * among them, so that a change of the version is one step that can be undone. A Debian package has
 * its own places, and apt installs it.
 *
 * The steps are scripts for `sh -c`, because they also run on a machine that has no orch yet. They
 * need root, and each can be repeated after it was interrupted.
 */

export const VERSIONS_FOLDER = "/opt/orch/versions";
export const CURRENT_LINK = "/opt/orch/current";

/** What the unit and /usr/local/bin/orch run. */
export const CURRENT_LAUNCHER: string = `${CURRENT_LINK}/bin/orch`;

/** The folder for an archive. `version` is such as `0.2.0+abc1234`, and `sha256` is its hash. */
export function versionFolder(version: string, sha256: string): string {
  return `${VERSIONS_FOLDER}/${version.replace(/\+.*/s, "")}-${sha256.slice(0, 12)}`;
}

/**
 * Unpacks the archive `$1` (`-` is stdin) into the new folder `$2`, and checks that its orch runs
 * on this machine. The folder appears whole or not at all. One that exists stays as it is.
 */
export const UNPACK_SCRIPT: string = `set -eu
[ ! -d "$2" ] || exit 0
umask 022
mkdir -p ${VERSIONS_FOLDER}
part=${VERSIONS_FOLDER}/.part
rm -rf $part
trap 'rm -rf $part' EXIT
mkdir $part
tar -xzf "$1" -C $part --strip-components 1 --no-same-owner --no-same-permissions
$part/bin/orch --version >/dev/null
sync -f $part
mv -T $part "$2"`;

const RELINK = `relink() { ln -sfn "$1" "$2.new" && mv -T "$2.new" "$2"; }`;

/**
 * Moves an archive that was unpacked into /opt/orch itself to a folder of its own, and makes that
 * the current version. /opt/orch/bin/orch becomes a link through `current`, because a unit may name
 * it. A node that runs is not disturbed. Does nothing on other machines.
 */
export const ADOPT_SCRIPT: string = `set -eu
[ -f /opt/orch/bin/orch ] && [ ! -L /opt/orch/bin/orch ] && [ -d /opt/orch/libexec ] || exit 0
${RELINK}
umask 022
cd /opt/orch
folder=${VERSIONS_FOLDER}/$(bin/orch --version)-$(sha256sum dist/bundle/cli.mjs | cut -c1-12)
files=$(ls -d dist docs examples libexec CHANGELOG.md LICENSE README.md THIRD-PARTY-LICENSES.txt 2>/dev/null || true)
if [ ! -d "$folder" ]; then
  rm -rf versions/.part
  mkdir -p versions/.part
  cp -al bin $files versions/.part
  mv -T versions/.part "$folder"
fi
relink "$folder" ${CURRENT_LINK}
relink ${CURRENT_LAUNCHER} bin/orch
rm -rf $files`;

/** Makes the folder `$1` the current version. Run `ADOPT_SCRIPT` first. It restarts nothing. */
export const SWITCH_SCRIPT: string = `set -eu
${RELINK}
umask 022
[ -x "$1/bin/orch" ] || { echo "$1 has no orch" >&2; exit 1; }
relink "$1" ${CURRENT_LINK}
mkdir -p /usr/local/bin
relink ${CURRENT_LAUNCHER} /usr/local/bin/orch
sync -f "$1"`;
