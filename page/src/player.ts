/** Plays a run: the moment that the page shows, the time that passes, and what the visitor changes. */

import {
  type ActionKind,
  evaluate,
  type Run,
  type ServerId,
  type State,
  type Step,
  type Time,
} from "./engine.js";
import { type Track, trackOf } from "./history.js";
import { act, stateAfter, stepAt, stepOfAction } from "./moments.js";

/** `auto`: slow while messages other than heartbeats are on their way. */
export type Speed = "auto" | number;
export const speeds: Speed[] = ["auto", 1, 10, 30, 100, 300, 1000];

const UNTIL_MAX = 600_000_000;
/** How far the run is evaluated ahead of the visitor. */
const AHEAD = 1_500_000;
/** Without a decision for this long, the cluster is at rest. */
const REST = 350_000;
/** A step plays for at most this long, in milliseconds. */
const STEP_DURATION = 600;
/** So does the way to the next moment of a story, or to the effect of a step of its task. */
const MOMENT_DURATION = 6_000;

/** Decides how time runs around an action of the visitor. */
export interface Guide {
  /** Called just before the action. */
  prepare(): void;
  /** The step up to which time runs after it. Nothing: until the cluster is at rest. */
  stop(): number | undefined;
}

export class Player {
  track!: Track;
  /** Another outcome to compare with. It was equal up to `forkedAt`. */
  other: Track | undefined;
  forkedAt: Time = 0;
  time: Time = 0;
  /** The last step that happened; -1 before the first one. */
  step = -1;
  /** The latest time that the visitor has seen. */
  seen: Time = 0;
  isPlaying = false;
  speed: Speed = "auto";
  /** Plays stop at these steps, until the visitor acts. */
  milestones: number[] = [];

  /** The step at which it stops. */
  private target: number | undefined;
  /** From this time on, it stops as soon as the cluster is at rest. */
  private restsAfter: Time | undefined;
  /** The visitor wants time to stand still after an action. */
  isHeld = false;
  /** Virtual time for each unit of real time. */
  private pace = 1 / 100;
  private leastPace = 0;
  private last = 0;
  private loading: Promise<void> | undefined;
  /** How many runs were opened. */
  private opened = 0;
  private acting: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly changed: () => void,
    private readonly isStill: () => boolean,
    /** Shows an error of the engine. */
    private readonly report: (error: unknown) => void,
  ) {}

  get state(): State {
    return stateAfter(this.track.moments, this.step);
  }

  get otherStep(): number {
    return this.other ? stepAt(this.other.moments, this.time) : -1;
  }

  get current(): Step | undefined {
    return this.track.moments.steps[this.step];
  }

  /** When the run begins. */
  get begin(): Time {
    return this.track.recording?.from ?? 0;
  }

  /** Shows a run at this step. */
  open(track: Track, step: number, time?: Time): void {
    this.track = track;
    this.step = -1;
    this.pause();
    this.opened++;
    this.other = undefined;
    this.isHeld = false;
    this.moveTo(step, time);
    this.seen = track.recording ? track.run.until : this.time;
  }

  /** Shows the state after a step. */
  moveTo(step: number, time?: Time): void {
    const { steps } = this.track.moments;
    this.step = Math.min(step, steps.length - 1);
    this.time = time ?? steps[this.step]?.at ?? this.begin;
    this.seen = Math.max(this.seen, this.time);
    this.changed();
  }

  /** Shows the state at a time. */
  seek(time: Time): void {
    const within = Math.max(this.begin, Math.min(time, this.track.run.until));
    this.moveTo(stepAt(this.track.moments, within), within);
  }

  jump(step: number): void {
    this.pause();
    this.moveTo(step);
  }

  /** Time stands still until the visitor plays again, also after actions. */
  hold(): void {
    this.pause();
    this.isHeld = true;
  }

  pause(): void {
    this.isPlaying = false;
    this.target = this.restsAfter = undefined;
    this.changed();
  }

  /** Plays up to the next milestone. With `restsAfter`, it stops after this time when nothing happens. */
  play(restsAfter?: Time): void {
    const { recording, run } = this.track;
    // At the end of a recording, it plays again.
    if (recording && this.time >= run.until) this.moveTo(-1);
    this.isHeld = false;
    this.restsAfter = restsAfter;
    this.target = this.milestones.find((step) => step > this.step);
    this.start();
  }

  /** Plays up to the next decision. Returns false if the cluster has nothing to decide. */
  async next(): Promise<boolean> {
    this.pause();
    let next: number | undefined;
    for (let ahead = 1; ahead <= 4; ahead *= 2) {
      next = this.track.history.stops.find((step) => step > this.step);
      if (next !== undefined) break;
      await this.extend(this.time + ahead * AHEAD);
    }
    if (next === undefined) return false;
    if (this.isStill()) this.moveTo(next);
    else this.playTo(next, STEP_DURATION);
    return true;
  }

  /** Plays up to a step, within this many milliseconds. */
  playTo(step: number, duration = MOMENT_DURATION): void {
    this.pause();
    const distance = this.track.moments.steps[step]!.at - this.time;
    if (distance < 500) this.moveTo(step);
    else {
      this.target = step;
      this.start(distance / 1000 / duration);
    }
  }

  back(): void {
    this.pause();
    const { stops } = this.track.history;
    this.moveTo(stops.findLast((step) => step < this.step) ?? -1);
  }

  /** The visitor acts now. What was seen of the future remains as the other outcome. */
  act(kinds: ActionKind[], guide: Guide): Promise<void> {
    const done = this.acting.then(() => this.perform(kinds, guide));
    this.acting = done.catch(() => {});
    return done;
  }

  private async perform(kinds: ActionKind[], guide: Guide): Promise<void> {
    guide.prepare();
    const continues = this.isPlaying && this.restsAfter === undefined && this.target === undefined;
    this.pause();
    const before = this.track;
    const at = Math.round(this.time);
    let run: Run = before.run;
    for (const kind of kinds) run = act(run, at, kind);
    run = { ...run, until: Math.min(UNTIL_MAX, Math.max(run.until, at + AHEAD)) };
    const { opened } = this;
    const moments = await evaluate(run);
    // The visitor may have opened another run meanwhile.
    if (this.opened !== opened) return;
    if (this.seen > at + 1000) {
      this.other = before;
      this.forkedAt = at;
    }
    this.track = trackOf(run, moments);
    this.seen = at;
    // Later actions can follow: see `act` in `moments.ts`.
    const step = stepOfAction(
      moments,
      run.actions.findLastIndex((action) => action.at <= at),
    );
    this.milestones = [];
    this.moveTo(step, at);
    if (this.isHeld) return;
    const stop = guide.stop();
    if (stop === undefined) this.play(continues ? undefined : at);
    else this.playTo(stop);
  }

  /** Ends the comparison with one of the outcomes. */
  keep(track: Track): void {
    const isOther = track === this.other;
    this.track = track;
    this.other = undefined;
    if (isOther) this.seek(this.time);
    this.changed();
  }

  /** Compares with another run. */
  compare(track: Track | undefined, at: Time): void {
    this.other = track;
    this.forkedAt = at;
    this.changed();
  }

  /** Adds a server that is not a member yet. Returns its number. */
  async addSpare(): Promise<ServerId> {
    const { run } = this.track;
    const servers = [...run.setup.servers, { role: "spare" as const }];
    const grown = { ...run, setup: { ...run.setup, servers } };
    this.track = trackOf(grown, await evaluate(grown));
    this.seek(this.time);
    return servers.length;
  }

  private start(leastPace = 0): void {
    this.leastPace = leastPace;
    this.last = performance.now();
    if (!this.isPlaying) requestAnimationFrame((now) => this.frame(now));
    this.isPlaying = true;
    this.changed();
  }

  private frame(now: number): void {
    if (!this.isPlaying) return;
    const passed = Math.min(now - this.last, 100);
    if (this.isStill()) {
      if (now - this.last > 1200) this.cut(now);
    } else {
      this.last = now;
      this.advance(passed);
    }
    if (this.isPlaying) requestAnimationFrame((next) => this.frame(next));
  }

  /** With reduced motion: shows the next decision at once. */
  private cut(now: number): void {
    this.last = now;
    const next = this.track.history.stops.find((step) => step > this.step);
    if (this.target !== undefined && (next ?? this.target) >= this.target) this.arrive(this.target);
    else if (next === undefined) this.advance(100);
    else this.moveTo(next);
  }

  private advance(passed: number): void {
    const { run, moments, history } = this.track;
    const time = this.time + Math.max(0, passed) * 1000 * this.rate();
    // The run also stops where a safety property breaks.
    const breach = history.marks.find(({ kind, step }) => kind === "broken" && step > this.step)?.step;
    const target = Math.min(this.target ?? Number.POSITIVE_INFINITY, breach ?? Number.POSITIVE_INFINITY);
    if (time >= (moments.steps[target]?.at ?? Number.POSITIVE_INFINITY)) {
      this.arrive(target);
      return;
    }
    if (time > run.until - AHEAD / 2) {
      this.extend(run.until + Math.min(run.until, 20_000_000)).catch((error) => {
        // For example, because it has more steps than the engine returns.
        this.pause();
        this.report(error);
      });
    }
    const within = Math.min(time, run.until);
    this.moveTo(stepAt(moments, within), within);
    const { restsAfter = Number.POSITIVE_INFINITY } = this;
    const end = this.track.recording ? run.until : UNTIL_MAX;
    if (time > restsAfter + AHEAD || (time > restsAfter && this.isAtRest(time)) || time >= end) {
      this.pause();
    }
  }

  private arrive(step: number): void {
    this.moveTo(step);
    this.pause();
  }

  private isAtRest(time: Time): boolean {
    const { history, moments } = this.track;
    const next = history.stops.find((step) => step > this.step);
    const isBusy = history.busy.some(([from, until]) => from < time + REST && until > time);
    return !isBusy && (next === undefined || moments.steps[next]!.at > time + REST);
  }

  private rate(): number {
    if (this.speed !== "auto") return Math.max(1 / this.speed, this.leastPace);
    const { busy } = this.track.history;
    const isBusy = busy.some(([from, until]) => from < this.time + 2000 && until > this.time);
    // Changes gently, so that the eye can follow.
    this.pace *= ((isBusy ? 1 / 80 : 1 / 14) / this.pace) ** 0.15;
    return Math.max(this.pace, this.leastPace);
  }

  /** Evaluates more of the run. */
  private extend(until: Time): Promise<void> {
    if (this.track.recording) return Promise.resolve();
    this.loading ??= this.evaluateUntil(Math.min(until, UNTIL_MAX)).finally(() => {
      this.loading = undefined;
    });
    return this.loading;
  }

  private async evaluateUntil(until: Time): Promise<void> {
    const { track, other } = this;
    if (until > track.run.until) {
      const run = { ...track.run, until };
      const longer = trackOf(run, await evaluate(run));
      if (this.track === track) this.track = longer;
    }
    if (other && until > other.run.until) {
      const run = { ...other.run, until };
      const longer = trackOf(run, await evaluate(run));
      if (this.other === other) this.other = longer;
    }
    this.changed();
  }
}
