import type { CheckName, DoctorView, Finding, FindingView } from "../../../contract/doctor.ts";
import type { OverlayStatus } from "../../features/overlay/overlay.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";

/** A port that other machines must reach through this machine's firewall. */
export interface OpenPort {
  readonly protocol: "tcp" | "udp";
  readonly port: number;
  readonly use: "peers" | "discovery" | "api" | "ingress" | "tasks";
}

/** The machine that is checked, and what is known about its node. */
export interface Subject {
  readonly settings: NodeSettings;
  readonly node: "none" | "stopped" | "runs";
  /** The cluster's range, and the tag of the node's interfaces. Null if they are not known. */
  readonly site: { readonly range: string; readonly tag: string } | null;
  /** Null unless the checks run inside the node. */
  readonly overlay: OverlayStatus | null;
  /** Whether the node is the only one of its cluster, and so needs no open port. */
  readonly isAlone: boolean;
  /** The ports of its proxy and its tasks. */
  readonly served: readonly OpenPort[];
}

export function problem(check: CheckName, message: string, fix: string | null, hint = ""): Finding {
  return { check, severity: "problem", message, fix, hint };
}

export function note(check: CheckName, message: string, fix: string | null, hint = ""): Finding {
  return { check, severity: "note", message, fix, hint };
}

export function doctorView(
  scope: DoctorView["scope"],
  checked: readonly string[],
  found: readonly FindingView[],
): DoctorView {
  const problems = found.filter(({ severity }) => severity === "problem");
  const notes = found.filter(({ severity }) => severity === "note");
  return { ok: problems.length === 0, scope, checked, findings: [...problems, ...notes] };
}
