import { createTRPCClient, createWSClient, wsLink } from "@trpc/client";
import type { Router } from "../apps/trpc_site.ts";
import { received, sendWith } from "./harness.ts";

const client = createWSClient({ url: `ws://${location.host}/trpc`, keepAlive: { enabled: true } });
const trpc = createTRPCClient<Router>({ links: [wsLink({ client })] });
trpc.seconds.subscribe(undefined, { onData: received });
sendWith((text) => trpc.record.mutate(text));
