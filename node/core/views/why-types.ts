/** The answers of `orch why` and `orch why-not`. */

/** A node with its figure for each term of the score, the most important term first. */
export interface ScoreView {
  readonly nodeName: string;
  readonly terms: readonly { readonly term: string; readonly value: number }[];
}

export interface WhyView {
  readonly task: string;
  readonly slot: string;
  /** Null if the task has no node. */
  readonly nodeName: string | null;
  readonly message: string;
  /** Null if no nodes were compared. */
  readonly considered: { readonly nodes: number; readonly fitting: number } | null;
  /** Each node counts only for the first rule that excludes it. */
  readonly excluded: readonly { readonly rule: string; readonly nodes: number }[];
  /** The chosen node, and then the best others. */
  readonly scores: readonly ScoreView[];
}

export interface WhyNotView {
  readonly task: string;
  readonly slot: string;
  readonly nodeName: string;
  readonly verdict: "placed" | "excluded" | "avoided" | "outscored" | "possible";
  readonly message: string;
  /** Everything that keeps the task from the node now. */
  readonly causes: readonly string[];
  /** The better node, and then this one. Empty unless the verdict is `outscored`. */
  readonly scores: readonly ScoreView[];
}
