// Formats numbers, durations and times.

const whole = new Intl.NumberFormat("en-US");
const short = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const dateTime = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" });
const clock = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3, hourCycle: "h23" });

export const count = (n) => whole.format(n);
export const compact = (n) => short.format(n);
/** The node reports a billion a second for a pool without a rate limit. */
export const isUnlimited = (perSecond) => perSecond >= 1e9;
export const rate = (perSecond) => (isUnlimited(perSecond) ? "unlimited" : `${compact(perSecond)}/s`);
export const percent = (fraction) => `${Math.round(fraction * 100)}%`;
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
/** Quotes a text as one word of a command, unless a shell reads it as it is. */
export const shellWord = (text) => (/^[\w./:@+,-]+$/.test(text) ? `${text}` : `'${`${text}`.replace(/['\\]/g, "'\\$&'")}'`);
export const time = (unixMS) => dateTime.format(unixMS);
export const timeOfDay = (unixMS) => clock.format(unixMS);

/** Formats milliseconds with at most two units, such as "2 h 5 min". */
export function duration(ms) {
  if (ms < 999.5) return `${Math.max(0, Math.round(ms))} ms`;
  const seconds = Math.round(ms / 1000);
  const units = [["d", 86_400], ["h", 3600], ["min", 60], ["s", 1]];
  const first = units.findIndex(([, size]) => seconds >= size);
  const [name, size] = units[first];
  const [nextName, nextSize] = units[first + 1] ?? ["", Infinity];
  const rest = Math.floor((seconds % size) / nextSize);
  return `${count(Math.floor(seconds / size))} ${name}${rest ? ` ${rest} ${nextName}` : ""}`;
}

/** Formats a measured time, with tenths of a second below a minute. */
export const elapsed = (ms) => (ms >= 1000 && ms < 60_000 ? `${Number((ms / 1000).toFixed(1))} s` : duration(ms));

export const ago = (ms) => (ms < 1000 ? "just now" : `${duration(ms)} ago`);

export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), units.length - 1);
  return `${count(Number((n / 1024 ** power).toPrecision(3)))} ${units[power]}`;
}

/** Spells out control and formatting characters, which could hide or reorder the text around them. */
export const visible = (text) => text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (c) => `\\u{${c.codePointAt(0).toString(16)}}`);
