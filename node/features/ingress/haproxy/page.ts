import { rateRules } from "./logging.ts";
import { ifLogged, innerAddress, type ProxySetup, text } from "./setup.ts";

/* How HAProxy passes the domain of the page to this node's server. See decision 0138. */

/** It replaces any pool, so that no old task of a job gets a request for this domain. */
export function pageRoute({ pageDomain }: ProxySetup): string {
  if (pageDomain === undefined) return "";
  return `acl page var(txn.host) -m str ${pageDomain}
      http-request set-var(txn.pool) str(page) if page !crooked !challenge`;
}

export function toPage({ pageDomain }: ProxySetup): string {
  return pageDomain === undefined ? "" : "use_backend page if page";
}

export function pageSection(setup: ProxySetup): string {
  if (setup.pageDomain === undefined) return "";
  return `
    backend page
      option http-server-close
      timeout server 30s
      http-error status 503 ${text("The page does not run on this node now.")}
      ${ifLogged(setup, rateRules("http-response", "{ status lt 500 }"))}
      server page ${innerAddress(setup, "page")}
  `;
}
