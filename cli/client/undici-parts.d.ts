declare module "undici/lib/dispatcher/pool.js" {
  import type { Pool } from "undici";
  const part: typeof Pool;
  export = part;
}

declare module "undici/lib/api/api-request.js" {
  import type { Pool } from "undici";
  const part: Pool["request"];
  export = part;
}

declare module "undici/lib/core/connect.js" {
  import type { buildConnector } from "undici";
  const part: typeof buildConnector;
  export = part;
}
