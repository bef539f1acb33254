import { shellWord } from "../../lib/shell.ts";
import { fault, type Fault } from "../../lib/errors.ts";
import { BRIDGE_EXIT } from "./protocol.ts";
import { lastLine, loginCommand, type SshEnd, sshFault, type SshTarget, sshUrl } from "./target.ts";

/* The script that starts the bridge on a node's machine, and what it means if it ends. */

const NO_ORCH = 72;
/** A release without the bridge reports wrong usage. */
const OLD_ORCH = 64;

/** Runs the bridge as the user, and through sudo if the node's socket is closed to the user. */
export function bridgeScript({ path }: SshTarget): string {
  const bridge = `"$orch" ssh-bridge${path === null ? "" : ` ${shellWord(path)}`}`;
  return [
    // Without a login shell, PATH often lacks these folders.
    'PATH="$PATH:/usr/local/bin:$HOME/.local/bin"',
    `orch=$(command -v orch) || exit ${NO_ORCH}`,
    bridge,
    "code=$?",
    `[ $code = ${BRIDGE_EXIT.notAllowed} ] && [ "$(id -u)" != 0 ] || exit $code`,
    "command -v sudo >/dev/null || exit $code",
    `exec sudo -n ${bridge}`,
  ].join("; ");
}

/** Says why ssh has ended before the bridge greeted. */
export function bridgeFault(target: SshTarget, end: SshEnd, stdout: string): Fault {
  const own = sshFault(target, end);
  if (own !== null) return own;
  const url = sshUrl(target);
  const login = loginCommand(target);
  // Many images of cloud providers say on stdout that root may not log in.
  const reason = lastLine(end.stderr) || lastLine(stdout);
  const details = { host: url, ssh: end.stderr.slice(-2_000) };
  if (end.exit === NO_ORCH) {
    const hint = `Install it with \`orch node add ${sshUrl({ ...target, path: null })}\`. If it is in another folder, link it to /usr/local/bin/orch.`;
    return fault("not-initialized", `The machine ${url} has no orch`, hint, details);
  }
  if (end.exit === OLD_ORCH) {
    const hint = `Upgrade orch on that machine. Until then, run commands there, as in \`${login} orch ps\`.`;
    return fault("too-old", `The orch of ${url} is too old to be used through ssh`, hint, details);
  }
  if (end.exit === BRIDGE_EXIT.noNode) {
    const hint = `Log in with \`${login}\`, and run \`orch node start\` or \`orch doctor\`. If the node has another data folder, add it to the address, as in ssh://node/srv/orch.`;
    return fault("unreachable", `No node runs on ${url}: ${reason}`, hint, details);
  }
  if (end.exit === BRIDGE_EXIT.notAllowed || /^(sudo|Sorry)\b|sudoers/.test(reason)) {
    const hint = `Log in as the user that runs the node, which is usually root. Or let this user run orch through sudo without a password: put \`${target.user ?? "USER"} ALL=(root) NOPASSWD: /usr/bin/orch, /usr/local/bin/orch\` into /etc/sudoers.d/orch.`;
    return fault("forbidden", `The user of ${url} may not use the node: ${reason}`, hint, details);
  }
  const message = `The login to ${url} ended with exit code ${end.exit} before orch answered${reason && `: ${reason}`}`;
  return fault("unreachable", message, `Check that \`${login} orch version\` works.`, details);
}
