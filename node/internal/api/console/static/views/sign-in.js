// Asks for a token when the node responds with 401.

import { token } from "../api.js";
import { code, field } from "../components.js";
import { h } from "../dom.js";
import { reload } from "../router.js";

export function signIn(rejected) {
  const onsubmit = (event) => {
    event.preventDefault();
    token.set(event.target.elements.token.value.trim());
    reload();
  };
  return h("form", { class: "card form sign-in", onsubmit },
    h("h1", {}, "Enter a token"),
    h("p", { class: "muted" }, "A token from ", code("AQUIFER_ADMIN_TOKENS"), " allows everything. A token from ",
      code("AQUIFER_API_TOKENS"), " cannot change targets or list the jobs of all users. A token from ",
      code("AQUIFER_USER_TOKENS"), " shows the jobs, calls and sessions of one user."),
    field("Token", { name: "token", type: "password", required: true, pattern: "\\s*[!-~]+\\s*", title: "Visible ASCII characters" }),
    h("p", { class: "error", role: "alert" }, rejected && "The node did not accept that token."),
    h("button", { class: "primary" }, "Sign in"),
    h("small", {}, "The token stays in this browser tab, and is sent only to this node."));
}
