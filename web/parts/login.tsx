import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import type { LoginView } from "../../contract/page.ts";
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
  const submit = (event: Event): void => {
    event.preventDefault();
    setRefusal(null);
    void changeLogin(input.current?.value ?? "", csrfToken).then(setRefusal);
  };
  return (
    <form onSubmit={submit}>
      <label>
        Token <input ref={input} type="password" autocomplete="off" required />
      </label>
      <button type="submit" class="primary">
        Log in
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

export function Logout({ csrfToken, holder }: LoginView): VNode {
  const [refusal, setRefusal] = useState<string | null>(null);
  return (
    <span class="holder">
      <span class="dim">
        {holder?.name} ({holder?.role})
      </span>
      <button type="button" onClick={() => void changeLogin(null, csrfToken).then(setRefusal)}>
        Log out
      </button>
      {refusal !== null && <Refusal text={refusal} />}
    </span>
  );
}
