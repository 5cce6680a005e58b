/** An outcome as the views show it: a run at a moment. There are two of them in a comparison. */
import { stateAfter } from "../moments.js";
export function sidesOf({ player, isAtMoment }) {
    const { track, other, time, step, otherStep, current, isPlaying } = player;
    const stop = lastStop(track, step);
    // An action says more than the messages that it sends at the same time.
    const last = track.moments.steps[stop];
    const hasActed = last?.event.type === "action" && last.at === time && !isAtMoment;
    const topic = !isPlaying && current?.at === time && !hasActed ? step : stop;
    const own = { name: "own", track, step, time, state: player.state, topic };
    if (!other)
        return [own];
    const state = stateAfter(other.moments, otherStep);
    return [
        { name: "other", track: other, step: otherStep, time, state, topic: lastStop(other, otherStep) },
        own,
    ];
}
/** The last decision up to this step. */
export function lastStop({ history }, step) {
    return history.stops.findLast((stop) => stop <= step) ?? -1;
}
/** The class that gives things the colour of a term. Its number is always written, too. */
export function hue(term) {
    return `t${term === 0 ? 0 : ((term - 1) % 12) + 1}`;
}
