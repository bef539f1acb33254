import {
  ADOPT_SCRIPT,
  CURRENT_LAUNCHER,
  SWITCH_SCRIPT,
  UNPACK_SCRIPT,
} from "../../runtime/layout.ts";
import { PATIENTLY } from "../../runtime/install-script.ts";
import { shellWord } from "../../lib/shell.ts";

/* What `orch node add` runs on a machine, as root. Each script can be repeated. */

export const DEB_LAUNCHER = "/usr/bin/orch";

/**
 * Makes two commands take turns on one machine. No script waits for ssh while it has the lock, so a
 * connection that has died unnoticed cannot keep it.
 */
const LOCKED = "flock --close /run/orch-add.lock";

/**
 * Sets `orch` to the machine's program, and `node` if the machine is a member of some cluster. A
 * node writes its settings once it has been admitted.
 */
const FIND_NODE = `unit=/etc/systemd/system/orch.service
orch=$(sed -n 's/^ExecStart=\\([^ ]*\\) .*/\\1/p' $unit 2>/dev/null | tail -n 1)
[ -x "$orch" ] || orch=$(command -v orch || true)
node=
if [ -e /var/lib/orch/removed ]; then :
elif [ -e $unit ] || [ -e /var/lib/orch/settings.json ] || [ -S /var/lib/orch/orch.sock ]; then node=yes
fi`;

/** Prints facts about the machine as lines of `KEY=VALUE`. */
export const SURVEY: string = `${FIND_NODE}
echo "orch=$orch"
echo "node=$node"
echo "processor=$(uname -m)$([ "$(getconf LONG_BIT 2>/dev/null)" != 32 ] || echo ' with a 32-bit system')"
[ ! -d /run/systemd/system ] || echo systemd=yes
! command -v apt-get >/dev/null || echo apt=yes
! command -v tar >/dev/null || echo tar=yes
! PATH=$PATH:/sbin ldconfig -p 2>/dev/null | grep -qF libatomic.so.1 || echo libatomic=yes
grep -E '^ID(_LIKE)?=' /etc/os-release
! { command -v dockerd || command -v podman || [ -d /snap/docker/current ]; } >/dev/null || echo engine=yes`;

/** Runs its arguments as a command, while no other `orch node add` changes the machine. */
export const IN_TURN: string = `exec ${LOCKED} "$@"`;

/** Installs the file `$2`, unless another command has made the machine a member in the meantime. */
const INSTALL = `set -eu
${FIND_NODE}
[ -z "$node" ] || [ -z "$orch" ] || exit 0
if [ "$1" = deb ]; then
  ${PATIENTLY}
  patiently apt-get update >&2 || true
  patiently apt-get install -y --allow-downgrades --reinstall "$2" >&2
  ${DEB_LAUNCHER} --version
  # The link of an archive would hide the package's command.
  case $(readlink /usr/local/bin/orch) in /opt/orch/*) rm /usr/local/bin/orch ;; esac
else
  sh -c ${shellWord(UNPACK_SCRIPT)} sh "$2" "$3"
  sh -c ${shellWord(ADOPT_SCRIPT)}
  sh -c ${shellWord(SWITCH_SCRIPT)} sh "$3"
fi`;

/** Installs the package in stdin. The arguments are its kind, its SHA-256 and its folder. */
export const RECEIVE: string = `set -eu
folder=$(mktemp -d /var/tmp/orch-add.XXXXXX)
trap 'rm -rf $folder' EXIT
# apt reads the file as another user.
chmod 755 $folder
cat >$folder/orch.$1
echo "$2  $folder/orch.$1" | sha256sum --check --status || { echo the package arrived damaged >&2; exit 1; }
${LOCKED} sh -c ${shellWord(INSTALL)} sh "$1" $folder/orch.$1 "$3"`;

/** Where a package of each kind puts the command. */
export const LAUNCHERS = { deb: DEB_LAUNCHER, archive: CURRENT_LAUNCHER } as const;

/**
 * The arguments are pairs of a host and a port. For each, it prints a line with the number of the
 * pair, and the reason why there is no connection or the first 80 bytes, in which a node says
 * its id.
 */
export const KNOCK: string = `at=0
while [ $# -gt 0 ]; do
  echo "$at $(timeout 5 bash -c 'exec 3<>"/dev/tcp/$0/$1" && dd bs=1 count=80 status=none <&3' "$1" "$2" 2>&1 | tr -cd ' -~')" &
  at=$((at + 1))
  shift 2
done
wait`;
