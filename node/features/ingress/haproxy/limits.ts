import { rateRules } from "./logging.ts";
import { entryField, hasOption } from "./route-options.ts";
import { ifLogged, PORT_80_SHARE, type ProxySetup, text } from "./setup.ts";

/* How HAProxy keeps one route or one visitor from taking what the others need. */

/** This part of the connections is only for routes that have few open requests. */
const RESERVE = 0.1;
const FEW = 0.01;
const TABLE = "visitors";

/** A full table forgets the visitors who have been away for longest. */
export const VISITORS_SECTION: string = `
    backend ${TABLE}
      stick-table type binary len 20 size 100000 expire 2m store http_req_rate(1m)
  `;

/** These follow the counting rules. Over HTTP/2, few connections can carry many requests. */
export function reserveRules({ maxConnections }: ProxySetup): string {
  const most = (share: number): number => Math.floor(maxConnections * share * (1 - RESERVE));
  const hasMany = `{ sc0_trackers gt ${Math.ceil(maxConnections * FEW)} }`;
  const refusal = `http-request return status 503 ${text("The service has too many open requests.")} hdr connection close`;
  return `${refusal} if ${hasMany} { sc0_trackers gt ${most(1)} }
      ${refusal} if ${hasMany} { var(txn.scheme) -m str https } { fe_conn(https) gt ${most(1)} }
      ${refusal} if ${hasMany} { var(txn.scheme) -m str http } { fe_conn(http) gt ${most(PORT_80_SHARE)} }`;
}

/** An IPv6 visitor has a whole subnet of addresses. */
export function rateLimitRules(setup: ProxySetup): string {
  const isLimited = hasOption("limit");
  return `http-request track-sc2 var(txn.client),ipmask(32,64),concat(|,txn.route),sha1 table ${TABLE} if ${isLimited}
      http-request set-var(txn.limit) ${entryField("limit")},add(0) if ${isLimited}
      acl hasty sc2_http_req_rate,sub(txn.limit) gt 0
      ${ifLogged(setup, rateRules("http-request", "hasty"))}
      http-request return status 429 ${text("There were too many requests from your address.")} hdr retry-after 60 if hasty`;
}
