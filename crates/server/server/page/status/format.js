export const NONE = "–";
export function count(value) {
    return value.toLocaleString("en");
}
export function amount(value) {
    return value >= 10 ? count(Math.round(value)) : String(Number(value.toPrecision(2)));
}
export function duration(ms) {
    if (ms === null || ms === undefined)
        return NONE;
    if (ms < 1000)
        return `${amount(ms)} ms`;
    if (ms < 120_000)
        return `${amount(ms / 1000)} s`;
    if (ms < 7_200_000)
        return `${amount(ms / 60_000)} min`;
    return ms < 172_800_000 ? `${amount(ms / 3_600_000)} h` : `${amount(ms / 86_400_000)} days`;
}
export function ago(ms) {
    return ms < 1000 ? "just now" : `${duration(Math.floor(ms / 1000) * 1000)} ago`;
}
export function size(bytes) {
    const power = Math.min(3, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
    return `${amount(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB"][power]}`;
}
export function clock(ms) {
    return new Date(ms).toTimeString().slice(0, 8);
}
export function hue(term) {
    const hues = [1, 3, 4, 9, 11, 12];
    return `t${term === 0 ? 0 : hues[(term - 1) % hues.length]}`;
}
export function webAddress(text) {
    try {
        const url = new URL(text);
        return url.protocol === "http:" || url.protocol === "https:" ? url : undefined;
    }
    catch {
        return undefined;
    }
}
