/** Numbers, times and addresses as the page writes them. */

export const NONE = "–";

export function count(value: number): string {
  return value.toLocaleString("en");
}

/** A measurement: two significant digits, or all that are before the point. */
export function amount(value: number): string {
  return value >= 10 ? count(Math.round(value)) : String(Number(value.toPrecision(2)));
}

export function duration(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return NONE;
  if (ms < 1000) return `${amount(ms)} ms`;
  if (ms < 120_000) return `${amount(ms / 1000)} s`;
  if (ms < 7_200_000) return `${amount(ms / 60_000)} min`;
  return ms < 172_800_000 ? `${amount(ms / 3_600_000)} h` : `${amount(ms / 86_400_000)} days`;
}

export function ago(ms: number): string {
  return ms < 1000 ? "just now" : `${duration(Math.floor(ms / 1000) * 1000)} ago`;
}

export function size(bytes: number): string {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${amount(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB"][power]}`;
}

/** The time of day in the visitor's zone: `14:05:09`. */
export function clock(ms: number): string {
  return new Date(ms).toTimeString().slice(0, 8);
}

/** The class with the colour of a term. */
export function hue(term: number): string {
  // Orange, red and green are the colours of the verdict.
  const hues = [1, 3, 4, 9, 11, 12];
  return `t${term === 0 ? 0 : hues[(term - 1) % hues.length]}`;
}

/** The address, if it is one of a web page. Any other could run a script. */
export function webAddress(text: string): URL | undefined {
  try {
    const url = new URL(text);
    return url.protocol === "http:" || url.protocol === "https:" ? url : undefined;
  } catch {
    return undefined;
  }
}
