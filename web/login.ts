import type { LoginView } from "../contract/page.ts";

/* The login of a published page. Its cookie is hidden from this script. */

/** `orch ui` serves only plain HTTP, and the ingress serves the page only over HTTPS. */
export const IS_PUBLISHED: boolean = location.protocol === "https:";

const TIMEOUT_MS = 15_000;
const SILENT = "The page's server does not answer.";
const otherTabs = new BroadcastChannel("login");
otherTabs.addEventListener("message", () => location.reload());

/** Returns the answer, or says in words why there is none. */
async function call<Body>(
  path: string,
  init: RequestInit = {},
  silent = SILENT,
): Promise<Body | string> {
  try {
    const response = await fetch(path, { ...init, signal: AbortSignal.timeout(TIMEOUT_MS) });
    const body = await response.json();
    return response.ok ? body : `${body.message}. ${body.hint}`;
  } catch {
    return silent;
  }
}

export function readLogin(): Promise<LoginView | string> {
  return call("login");
}

/** Logs in with a token, or out with null. Then all tabs load anew, and so drop their data. */
export async function changeLogin(token: string | null, csrfToken: string): Promise<string | null> {
  const answer = await call<object>(
    token === null ? "logout" : "login",
    {
      method: "POST",
      headers: { "content-type": "application/json", "csrf-token": csrfToken },
      body: JSON.stringify({ token }),
    },
    token === null ? `You are still logged in. ${SILENT}` : SILENT,
  );
  if (typeof answer === "string") return answer;
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a channel has no target
  otherTabs.postMessage(null);
  location.reload();
  return null;
}
