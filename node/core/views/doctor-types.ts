/* What `orch doctor` reports. The rules of types.ts apply. */

export type CheckName =
  | "node"
  | "engine"
  | "tools"
  | "kernel"
  | "firewall"
  | "ports"
  | "mtu"
  | "range"
  | "clock"
  | "disk"
  | "boot";

export interface FindingView {
  /** The name of the node on whose machine something must be done. */
  readonly node: string;
  readonly check: CheckName;
  /** A note does not count as a failure. */
  readonly severity: "problem" | "note";
  readonly message: string;
  /** A shell command for root on that machine. Null if no command there can mend it. */
  readonly fix: string | null;
  /** What else to know or to do. May be empty. */
  readonly hint: string;
}

export interface DoctorView {
  /** False if a finding is a problem. */
  readonly ok: boolean;
  readonly scope: "machine" | "cluster";
  /** The names of the nodes whose machines have run the checks. */
  readonly checked: readonly string[];
  /** Problems come first. */
  readonly findings: readonly FindingView[];
}
