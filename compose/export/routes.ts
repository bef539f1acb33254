import { type Route, routeName } from "../../state/ingress/routes.ts";
import { passwordFile, type StoredFile } from "../../state/configs/stored-files.ts";
import { fileKey } from "./mounts.ts";
import { type Section, section } from "./values.ts";

/** Writes an entry of `x-orch.domain`. `allFiles`: the configs and secrets of its job. */
export function routeEntry(route: Route, allFiles: readonly StoredFile[]): Section {
  return section({
    name: routeName(route),
    port: route.port,
    redirect: route.redirect,
    headers: route.headers,
    password: route.password && fileKey(passwordFile(route.password), allFiles),
    allow: route.allow,
    strip_prefix: route.stripsPrefix,
    sticky: route.isSticky,
    protocol: route.protocol,
    plain_http: route.hasPlainHttp,
    reuse_connections: route.reusesConnections,
    check: route.isChecked,
    requests_per_minute: route.requestsPerMinute,
    outage_page: route.outagePage,
  });
}
