/**
 * Judges the visitor's attempt at the task of a scene. Everything follows from the run, so a link restores
 * it. Time runs only as far as a step of the task says, so the result does not depend on the visitor's speed.
 */
import { leaderOf, majority } from "./cluster.js";
import { tell } from "./facts.js";
import { addedTo, contains, find, stateAfter, stepAt } from "./moments.js";
import { say } from "./say.js";
import { ms, t } from "./text.js";
export class Attempt {
    lesson;
    task;
    track;
    /** The steps in which the visitor acted. */
    own = [];
    /** Those of them that carry out the steps of the task, in its order. */
    done = [];
    /** The first of them that changes the cluster in another way. The answer may not be true after it. */
    stray;
    /** The step that solves the task, if the run contains one. */
    goal;
    constructor(lesson, task, track) {
        this.lesson = lesson;
        this.task = task;
        this.track = track;
        const { run, moments } = track;
        const added = addedTo(lesson.scene.run, run);
        moments.steps.forEach((step, at) => {
            const action = step.event.type === "action" && run.actions[step.event.action];
            if (!action || !added.includes(action))
                return;
            this.own.push(at);
            if (this.stray !== undefined || ("refused" in step.event && !contains(step, task.goal)))
                return;
            if (this.fits(this.done.length, action, step.at))
                this.done.push(at);
            else if (!task.isOpen && action.do !== "read")
                this.stray = at;
        });
        const from = task.isOpen ? this.own[0] : this.done[task.steps.length - 1];
        const goal = from === undefined ? -1 : find(moments, task.goal, from);
        this.goal = goal < 0 || this.hasStrayed(goal) ? undefined : goal;
    }
    /** How many steps of the task are carried out at this step of the run. */
    progress(step) {
        return this.done.filter((done) => done <= step).length;
    }
    hasStrayed(step) {
        return this.stray !== undefined && this.stray <= step;
    }
    /** The number of the task's step to do now. Steps that accept the same actions can come in any order. */
    next(step) {
        const { steps } = this.task;
        const number = this.progress(step);
        const hasMissed = this.goal === undefined && (this.miss()?.step ?? Number.POSITIVE_INFINITY) <= step;
        if (number === steps.length || this.hasStrayed(step) || hasMissed)
            return undefined;
        const made = addedTo(this.lesson.scene.run, this.track.run);
        const { like } = steps[number];
        const open = steps.findIndex((it) => like && contains(it.like, like) && !made.some((action) => contains(action, it.does)));
        return open < 0 ? number : open;
    }
    /** Whether this action at this time carries out the step of the task with this number. */
    fits(number, action, time) {
        const { before, steps } = this.task;
        const wanted = steps[number];
        const isInTime = before === undefined ? time >= this.askedAt : time <= before;
        return !!wanted && isInTime && contains(action, wanted.like ?? wanted.does);
    }
    get askedAt() {
        const { track, milestones } = this.lesson;
        return track.moments.steps[milestones.at(-1)].at;
    }
    /** Where time waits for the next step of the task, if the visitor's last action was the one before. */
    get waitsAt() {
        const { task, own, done } = this;
        const { moments } = this.track;
        const last = own.at(-1);
        const isGuided = !task.isOpen && last === done.at(-1) && done.length < task.steps.length;
        if (last === undefined || !isGuided)
            return undefined;
        const { until } = task.steps[done.length - 1];
        const step = until ? find(moments, until, last) : stepAt(moments, moments.steps[last].at);
        return step < 0 ? undefined : step;
    }
    /** Up to which step time runs after the visitor's last action. Nothing: until the cluster is at rest. */
    get stop() {
        const last = this.own.at(-1) ?? 0;
        if (this.goal !== undefined)
            return this.goal >= last ? this.goal : undefined;
        return this.waitsAt ?? this.miss(last)?.step;
    }
    /** What went wrong up to this step, if anything did. */
    hint(step) {
        const { task, track, goal, lesson, askedAt } = this;
        const own = this.own.filter((at) => at <= step);
        const [first, last] = [own[0], own.at(-1)];
        const isComplete = this.progress(step) === task.steps.length;
        if (goal !== undefined && last !== undefined && (isComplete || task.isOpen))
            return undefined;
        const began = track.moments.steps[first ?? -1]?.at;
        if (task.before !== undefined) {
            if (began === undefined)
                return undefined;
            if (began > task.before)
                return t("hint.late", { time: ms(began) });
        }
        else if (!task.isOpen && began !== undefined && began < askedAt) {
            return t("hint.early", { time: ms(began), asked: ms(askedAt) });
        }
        const miss = this.miss();
        if (miss && miss.step <= step)
            return tell(lesson.text.misses[miss.name], track, miss.step);
        if (last === undefined)
            return undefined;
        if (this.hasStrayed(step))
            return `${say(track, this.stray)} ${this.shortage(step) ?? t("hint.stray")}`;
        const follows = this.done.includes(last);
        if (follows && !isComplete)
            return undefined;
        const decided = track.history.stops.findLast((stop) => stop <= step) ?? last;
        const advice = this.shortage(step) ?? t(isComplete ? "hint.otherResult" : "hint.notNext");
        return `${say(track, follows ? decided : last)} ${lesson.text.hint ?? advice}`;
    }
    /** The first step of the attempt that shows a failure, from this one on. */
    miss(least = 0) {
        const { task, track, own } = this;
        const begin = task.before === undefined ? stepAt(track.moments, this.askedAt) + 1 : own[0];
        if (begin === undefined)
            return undefined;
        const from = Math.max(begin, least);
        const all = Object.entries(this.task.misses ?? {}).map(([name, pattern]) => {
            return { name, step: find(this.track.moments, pattern, from) };
        });
        return all.filter(({ step }) => step >= 0).sort((one, other) => one.step - other.step)[0];
    }
    /** Says so if too few servers run. */
    shortage(step) {
        const state = stateAfter(this.track.moments, step);
        const { voters } = state.servers[leaderOf(state) ?? 1].membership;
        const count = voters.filter((id) => state.servers[id]?.status === "running").length;
        const values = { count, voters: voters.length, needed: majority(voters) };
        return count < values.needed ? t("hint.noMajority", values) : undefined;
    }
}
