/* The library has no types for these files. Its main file would also bring all of node-forge. */

declare module "acme-client/src/http.js" {
  interface Response {
    readonly status: number;
    readonly headers: Readonly<Record<string, unknown>>;
    readonly data: unknown;
  }

  export default class Transport {
    constructor(directoryUrl: string, accountKey: string);
    directoryCache: unknown;
    directoryMaxAge: number;
    /** `options` are those of axios. */
    request(url: string, method: string, options?: object): Promise<Response>;
    signedRequest(
      url: string,
      payload: object | null,
      as: { kid: string | null },
    ): Promise<Response>;
  }
}

declare module "acme-client/src/axios.js" {
  const axios: { readonly interceptors: Record<"request" | "response", { clear(): void }> };
  export default axios;
}
