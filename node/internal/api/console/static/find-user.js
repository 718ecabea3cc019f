// The field in the header that opens a user's page from every page.

import { navigate } from "./router.js";

const form = document.getElementById("find-user");

form.onsubmit = (event) => {
  event.preventDefault();
  const id = form.querySelector("input").value.trim();
  form.reset();
  if (id) navigate("user", { user_id: id });
};
