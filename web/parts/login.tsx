import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { LoginView } from "../../contract/page.ts";
import { leave } from "../live.ts";
import { changeLogin } from "../login.ts";
import { Prose } from "./text.tsx";

/** A text says why the state of the login is not known. */
export function LoginPage({ login }: { readonly login: LoginView | string }): VNode {
  return (
    <main class="login">
      <h1>Log in to orch</h1>
      {typeof login === "string" ? <Refusal text={login} /> : <Form {...login} />}
    </main>
  );
}

function Form({ csrfToken, fault }: LoginView): VNode {
  const input = useRef<HTMLInputElement>(null);
  const [refusal, setRefusal] = useState(fault && `${fault.message}. ${fault.hint}`);
  const [isSent, setSent] = useState(false);
  useEffect(() => input.current?.focus(), []);
  const submit = (event: Event): void => {
    event.preventDefault();
    if (isSent) return;
    setRefusal(null);
    setSent(true);
    void changeLogin(input.current?.value ?? "", csrfToken).then((text) => {
      setRefusal(text);
      setSent(text === null);
    });
  };
  return (
    <form onSubmit={submit}>
      <label>
        Token <input ref={input} type="password" autocomplete="off" required />
      </label>
      <button type="submit" class="primary" aria-disabled={isSent}>
        {isSent ? "Logging in…" : "Log in"}
      </button>
      <Refusal text={refusal} />
      <p class="dim">
        An admin makes a token with <code>orch token create</code>.
      </p>
    </form>
  );
}

function Refusal({ text }: { readonly text: string | null }): VNode {
  return (
    <p role="alert" class={text === null ? "" : "notice bad"}>
      {text !== null && <Prose text={text} />}
    </p>
  );
}

export function Logout({ holder }: LoginView): VNode {
  return (
    <span class="holder">
      <span class="dim">
        {holder?.name} ({holder?.role})
      </span>
      <button type="button" onClick={leave}>
        Log out
      </button>
    </span>
  );
}

/** Stays until the server has ended the login. */
export function LogoutPage({ csrfToken }: LoginView): VNode {
  const [refusal, setRefusal] = useState<string | null>(null);
  useEffect(() => {
    if (refusal === null) void changeLogin(null, csrfToken).then(setRefusal);
  }, [refusal, csrfToken]);
  return (
    <main class="login">
      <h1>{refusal === null ? "Logging out…" : "The logout has failed"}</h1>
      <Refusal text={refusal} />
      {refusal !== null && (
        <button type="button" class="primary" onClick={() => setRefusal(null)}>
          Try again
        </button>
      )}
    </main>
  );
}
