import { type Command, Option } from "commander";
import { TOKEN_ROLES } from "../../state/names.ts";
import type * as Token from "../commands/cluster/token.ts";
import { withContext } from "../context.ts";

const commands = (): Promise<typeof Token> => import("../commands/cluster/token.ts");

export function addToken(program: Command): void {
  const token = program
    .command("token")
    .summary("give a pipeline or a person limited access to the API")
    .description("Manages the tokens for the API. `orch node token` prints the one for joining.")
    .commandsGroup("Cluster:");
  token
    .command("create")
    .description("create a token, and print it once")
    .argument("<name>", "events and histories show it")
    .addOption(
      new Option("--role <role>", "view only reads, deploy also changes its jobs")
        .choices(TOKEN_ROLES)
        .makeOptionMandatory(),
    )
    .option(
      "--job <pattern>",
      "limit it to these jobs, such as 'shop-*'; can be repeated",
      (pattern: string, others: readonly string[] | undefined) => [...(others ?? []), pattern],
    )
    .option(
      "--allow <grant>",
      "let a deploy token use more, such as domain=shop.example.com; can be repeated",
      (grant: string, others: readonly string[] | undefined) => [...(others ?? []), grant],
    )
    .option("--expires <duration>", "how long it is valid, such as 30d (default: until revoked)")
    .action(async (name: string, flags: Token.CreateFlags, command: Command) => {
      const { tokenCreate } = await commands();
      await withContext(command, (context) => tokenCreate(context, name, flags));
    });
  token
    .command("ls")
    .description("list the tokens, without their secrets")
    .action(async (_flags: unknown, command: Command) => {
      await withContext(command, (await commands()).tokenLs);
    });
  token
    .command("ca")
    .description("print the root certificate of the API, for clients such as curl")
    .action(async (_flags: unknown, command: Command) => {
      await withContext(command, (await commands()).tokenCa);
    });
  token
    .command("revoke")
    .description("refuse a token from now on, and end its open streams")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { tokenRevoke } = await commands();
      await withContext(command, (context) => tokenRevoke(context, name));
    });
}
