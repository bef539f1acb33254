import type { ApiTokenView, TokenHolder } from "../../../../contract/access/tokens.ts";
import { isoTime } from "../../../../lib/time.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { type Token, tokenIdOf, tokenStatus, validToken } from "../../../../state/tokens.ts";
import { inOrder, ok, type QueryResult } from "../answer.ts";

export function listTokens(state: ClusterState, dateMs: number): readonly ApiTokenView[] {
  return inOrder(state.tokens.values()).map((token) => ({
    ...holderOf(token),
    status: tokenStatus(token, dateMs),
    createdBy: token.createdBy,
    createdAt: isoTime(token.createdDateMs),
    expiresAt: token.expiryDateMs === null ? null : isoTime(token.expiryDateMs),
  }));
}

/** Says whose secret has this digest, or why it is refused. */
export function findHolder(state: ClusterState, digest: string, dateMs: number): QueryResult {
  const row = state.tokens.get(tokenIdOf(digest));
  const token = validToken(row?.digest === digest ? row : undefined, dateMs);
  if ("code" in token) return { kind: "refused", fault: token };
  const { endedLogins } = token;
  return ok({ ...holderOf(token), ...(endedLogins && { endedLogins }) });
}

function holderOf({ id, name, role, jobs, grants }: Token): TokenHolder {
  return { id, name, role, jobs, grants };
}
