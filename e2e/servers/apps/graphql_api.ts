import { createServer } from "node:http";
import { buildSchema } from "graphql";
import { createHandler } from "graphql-http/lib/use/http";
import { query } from "./pool.ts";

const graphql = createHandler({
  schema: buildSchema("type Query { products: String! }"),
  rootValue: { products: () => query(250) },
});

createServer(async (request, response) => {
  if (request.url === "/graphql") {
    await graphql(request, response);
  } else {
    response.end("home");
  }
}).listen(Number(process.env.PORT), "127.0.0.1");
