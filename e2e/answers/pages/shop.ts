// An ordinary application. Each of its requests adds one detail.
import { answer, describe, endWith, expose } from "./harness.ts";

const elsewhere = `https://other-${location.host}/shop/echo`;
const upload = new FormData();
upload.set("file", new File([new Uint8Array(5 << 20)], "photo.jpg"));

const post = (url: string, init?: RequestInit) => fetch(url, { method: "POST", body: "text", ...init });

const requests: Record<string, () => Promise<Response>> = {
  login: () => post("/shop/login", { body: new URLSearchParams({ user: "ö" }) }),
  "no credentials": () => post("/shop/echo", { credentials: "omit" }),
  "odd query": () => post("/shop/echo?b=%7e+1&a&&#part", { headers: { Authorization: "Bearer token" } }),
  "empty query": () => post("/shop/echo?", { body: null }),
  Request: () => fetch(new Request("/shop/echo", { method: "POST", body: "{}", referrerPolicy: "origin" })),
  keepalive: () => post("/shop/echo", { keepalive: true }),
  PUT: () => post("/shop/echo", { method: "PUT" }),
  upload: () => post("/shop/echo", { body: upload }),
  slow: () => post("/shop/echo?delay=3"),
  timeout: () => post("/shop/echo?delay=9", { signal: AbortSignal.timeout(3000) }),
  "cross-origin": () => post(elsewhere),
  "trailing slash": () => post("/shop/echo/?a=1"),
  "manual redirect": () => post("/shop/login", { redirect: "manual" }),
  "forbidden redirect": () => post("/shop/login", { redirect: "error" }),
  "redirect without CORS": () => post(`/shop/redirect?status=303&to=${elsewhere}-missing`),
  download: () => fetch("/shop/download"),
  export: () => post("/shop/download"),
  "broken export": () => post("/shop/download?broken=true"),
  "invalid request": () => post("/shop/echo", { method: "GET" }),
};
for (const status of [302, 303, 307, 308]) {
  requests[status] = () => post(`/shop/redirect?status=${status}&to=/shop/echo`);
  requests[`${status} cross-origin`] = () => post(`/shop/redirect?status=${status}&to=${elsewhere}`);
}
for (const status of [204, 401, 404, 409, 410, 500]) requests[status] = () => post(`/shop/echo?status=${status}`);

async function summarize(response: Response): Promise<unknown[]> {
  const body = await response.arrayBuffer().then(
    async (bytes) => new Uint32Array(await crypto.subtle.digest("SHA-256", bytes)).join(),
    (error: Error) => error.name, // Firefox's message depends on how the body is read
  );
  return [describe(response), body];
}

function submitForm(): Promise<unknown> {
  document.body.innerHTML = `<iframe name="result"></iframe>
    <form method="post" action="/shop/login" target="result"><input name="user" value="ö"></form>`;
  return new Promise((resolve) => {
    document.querySelector("iframe")?.addEventListener("load", () => resolve(frames[0]?.document.body.textContent));
    document.forms[0]?.submit();
  });
}

async function browse(): Promise<void> {
  for (const [name, send] of Object.entries(requests)) {
    answer.details.push([name, await send().then(summarize).catch(String)]);
  }
  answer.details.push(["form", await submitForm()]);
}

expose({ ask: () => endWith(browse()) });
