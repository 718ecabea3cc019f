// Keeps the page and its filters in the URL's fragment, such as #/jobs?status=failed, so that every page can be bookmarked.

import { query } from "./api.js";

export const href = (path, parameters = {}) => `#/${path}${query(parameters)}`;

/** Returns the current page's name, the ID that follows the name, and the parameters. */
export function currentRoute() {
  const [, page, id, search] = location.hash.match(/^#?\/?([^/?]*)\/?([^?]*)(.*)$/);
  return { page, id, parameters: Object.fromEntries(new URLSearchParams(search)) };
}

export function navigate(path, parameters) {
  const hash = href(path, parameters);
  if (hash === location.hash) reload();
  else location.hash = hash;
}

/** Loads the current page's data again. */
export const reload = () => dispatchEvent(new Event("reload"));
