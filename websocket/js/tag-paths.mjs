// The paths that the script's tag covers, from its data-paths and data-exclude.

// Paths with IDs would fill the console.
const MAX_REPORTED = 20;

/** @type {string[]} */
let excluded = [];
/** @type {string[] | undefined} Undefined if the tag covers every path. */
let listed = ["/"]; // a caller of the module chooses each request itself
/** @type {Set<string>} */
const reported = new Set();

/** @param {DOMStringMap} dataset The tag's. */
export function readPaths(dataset) {
  excluded = pathList("exclude", dataset.exclude ?? "");
  listed = dataset.paths === undefined ? undefined : pathList("paths", dataset.paths);
}

/** @param {string} pathname */
export function isExcluded(pathname) {
  return matches(excluded, pathname);
}

/** @param {string} pathname */
export function isListed(pathname) {
  return matches(listed ?? [], pathname);
}

/** @param {string} pathname */
export function isCovered(pathname) {
  return !isExcluded(pathname) && (!listed || isListed(pathname));
}

/**
 * Logs once that data-paths lacks a path, which is the usual reason why nothing resumes.
 *
 * @param {"socket" | "stream"} kind
 * @param {URL} url
 */
export function reportUnlisted(kind, { host, pathname }) {
  if (isCovered(pathname) || isExcluded(pathname) || host !== location.host) return;
  if (reported.has(pathname) || reported.size >= MAX_REPORTED) return;
  reported.add(pathname);
  console.info(`Aquifer: the ${kind} at ${pathname} has no replay. List it in the script's data-paths, or in data-exclude to hide this.`);
}

/**
 * @param {string} attribute
 * @param {string} text
 */
function pathList(attribute, text) {
  return (text.match(/[^\s,]+/g) ?? []).map((path) => {
    if (/^\/[^*?]*$/.test(path)) return new URL(`http://site${path}`).pathname; // encodes it as in a request
    console.error(`Aquifer: data-${attribute} must list paths such as /live, without patterns, got ${path}`);
    return path;
  });
}

/**
 * @param {string[]} paths
 * @param {string} pathname
 */
function matches(paths, pathname) {
  return paths.some((path) => `${pathname}/`.startsWith(path.replace(/\/?$/, "/")));
}
