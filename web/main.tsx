import { render } from "preact";
import { App } from "./app.tsx";
import { connect } from "./live.ts";
import { IS_PUBLISHED, readLogin } from "./login.ts";
import { LoginPage } from "./parts/login.tsx";

const RETRY_MS = 3_000;
const root = document.body.appendChild(document.createElement("div"));

async function start(): Promise<void> {
  const login = IS_PUBLISHED ? await readLogin() : null;
  if (typeof login === "string") setTimeout(() => void start(), RETRY_MS);
  if (typeof login === "string" || login?.holder === null)
    return render(<LoginPage login={login} />, root);
  connect(login);
  render(<App />, root);
}

void start();
