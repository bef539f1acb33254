import type { RepositoryInput } from "../../../contract/git.ts";
import { fault, OrchError, orNull } from "../../../lib/errors.ts";
import type { Credentials } from "./remote.ts";

/** As in `git@github.com:acme/shop.git`. Neither the user nor the host can pass as an option. */
const SHORT_SSH = /^(?:\w[\w.-]*@)?(?:\w[\w.-]*|\[[\da-f:]+\]):(?!\/\/|:|-)\S+$/i;
/** GitHub, GitLab and Forgejo take a token with any user. */
const ANY_USER = "oauth2";

export function isSsh(url: string): boolean {
  return SHORT_SSH.test(url) || url.startsWith("ssh://");
}

/** Takes the login out of an address. Throws OrchError `invalid`, which does not repeat it. */
export function readAddress({ url: given, token }: RepositoryInput): {
  readonly url: string;
  readonly login: Credentials["login"];
} {
  const url = SHORT_SSH.test(given) || /\s/.test(given) ? null : URL.parse(given);
  const isHttp = url?.protocol === "https:" || url?.protocol === "http:";
  const isOther =
    SHORT_SSH.test(given) || (/^(?:ssh|git):\/\/\w/.test(given) && url?.password === "");
  if (url === null || !isHttp) {
    if (isOther && token === undefined) return { url: given, login: null };
    throw isOther
      ? invalid("A token works only with an https address", "For SSH, orch makes a deploy key.")
      : invalid(
          "The address is not that of a git repository",
          "Examples: git@github.com:acme/shop.git, https://github.com/acme/shop.git.",
        );
  }
  const [user = "", password = ""] = [url.username, url.password].map(
    (part) => orNull(() => decodeURIComponent(part)) ?? part,
  );
  // GitHub's own examples put the token in the user's place.
  const secret = token ?? (password || user);
  if (/\p{Cc}/u.test(user + secret)) throw invalid("The token has a line break", "Copy it again.");
  [url.username, url.password] = ["", ""];
  return {
    url: url.href,
    login: secret === "" ? null : { origin: url.origin, user: user || ANY_USER, token: secret },
  };
}

function invalid(message: string, hint: string): OrchError {
  return new OrchError(fault("invalid", message, hint));
}
