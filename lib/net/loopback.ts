/**
 * Whether `host` can only mean this machine. `host` is a name or an address without a port, and an
 * IPv6 address may be in brackets.
 */
export function isLoopbackHost(host: string): boolean {
  const bare = host.toLowerCase().replace(/^\[(.*)\]$/, "$1");
  if (bare === "localhost" || bare === "::1") return true;
  return (
    /^127\.(?:\d{1,3}\.){2}\d{1,3}$/.test(bare) &&
    bare.split(".").every((part) => Number(part) <= 255)
  );
}
