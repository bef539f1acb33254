/** Returns the hint for an engine's error that comes from missing firewall chains, or else null. */
export function lostChainsHint(text: string): string | null {
  return /Unable to enable .*rule|No chain\/target\/match|Chain 'DOCKER.*does not exist/iu.test(
    text,
  )
    ? "Another program has probably removed the engine's firewall chains. Restart the engine on that node, such as with `systemctl restart docker`."
    : null;
}
