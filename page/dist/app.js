/** The state of the page around the run: scene, view, selection, questions and dialogs. */
import { catalog, draw as drawRun, EngineError, evaluate, } from "./engine.js";
import { trackOf } from "./history.js";
import { Lesson } from "./lesson.js";
import { fromFragment, toFragment } from "./link.js";
import { addedTo, isEqual } from "./moments.js";
import { Player } from "./player.js";
import { loadRecording, nameOf, parseRecording, RecordingError } from "./recording.js";
import { Attempt } from "./task.js";
import { t } from "./text.js";
export class App {
    scenes;
    render;
    lesson;
    view = "stage";
    /** The server or message whose actions are shown. */
    selected;
    /** What "why?" was asked about, and after which step. */
    question;
    dialog;
    /** What the model checker found, while its run is shown. */
    finding;
    /** Whether the recording was opened from a file, which a link cannot name. */
    isFromFile = false;
    notice;
    /** What the other outcome is. */
    otherTitle = "whatHappened";
    /** Shows the parts that no scene has introduced yet. */
    showsAll = false;
    /** Lists all steps, not only decisions. */
    listsAll = false;
    /** The first column of the logs that is shown; by default the last ones are. */
    firstIndex;
    /** How much the lanes are stretched. */
    scale = 1;
    catalog;
    player = new Player(() => this.changed(), () => this.isStill.matches, (error) => this.showError(error));
    /** Without controls, in another page. */
    isEmbedded = new URLSearchParams(location.search).has("embed");
    isStill = matchMedia("(prefers-reduced-motion: reduce)");
    /** The run as it was opened. Its actions are not the visitor's. */
    original;
    lastAttempt;
    isLoading = false;
    linkTimer;
    constructor(scenes, render) {
        this.scenes = scenes;
        this.render = render;
    }
    changed() {
        const { lesson, moment = 0 } = this;
        if (lesson)
            lesson.reached = Math.max(lesson.reached, moment + 1);
        // An answer is true only for the moment of its question.
        if (this.question?.step !== this.player.step)
            this.question = undefined;
        this.render();
        // Browsers limit how often the address may change.
        this.linkTimer ??= setTimeout(() => {
            this.linkTimer = undefined;
            history.replaceState(null, "", this.link());
        }, 400);
    }
    /** Whether the page shows this part now. */
    shows(part) {
        // Independent servers stand for servers without Raft. Their terms and logs would mislead.
        if (this.player.track.run.setup.independent)
            return false;
        return this.showsAll || (this.lesson?.shows(part) ?? true);
    }
    /** The opening has nothing more to show, so the switch leads to the scene after it. */
    toggleEverything() {
        this.set({ showsAll: !this.showsAll });
        if (this.showsAll && this.lesson?.scene === this.scenes[0])
            void this.openScene(this.scenes[1].id);
    }
    isOwn(action) {
        return addedTo(this.original, this.player.track.run).includes(action);
    }
    get hasActed() {
        const { actions, setup } = this.player.track.run;
        return !isEqual(actions, this.original.actions) || !isEqual(setup, this.original.setup);
    }
    /** The number of the story's last moment, from 0 on. Nothing if the visitor has changed the run. */
    get moment() {
        if (!this.lesson || this.hasActed)
            return undefined;
        const moment = this.lesson.milestones.findLastIndex((step) => step <= this.player.step);
        return moment < 0 ? undefined : moment;
    }
    /** Whether the picture is exactly that of this moment. */
    get isAtMoment() {
        const { step, time, current, isPlaying } = this.player;
        return !isPlaying && this.lesson?.milestones[this.moment ?? -1] === step && time === (current?.at ?? 0);
    }
    /** The visitor's attempt at the task, once the scene has set one. */
    get attempt() {
        const { lesson, player } = this;
        if (!lesson?.isAsked || !lesson.scene.task)
            return undefined;
        if (this.lastAttempt?.track !== player.track) {
            this.lastAttempt = new Attempt(lesson, lesson.scene.task, player.track);
        }
        return this.lastAttempt;
    }
    /** Changes fields of the page's state. */
    set(fields) {
        if (fields.dialog)
            this.notice = undefined;
        if (fields.dialog === "copy")
            this.player.pause();
        Object.assign(this, fields);
        this.changed();
    }
    /** Opens the place that the address names. Returns what is wrong with it, if it cannot be opened. */
    async openLink(fragment) {
        try {
            await this.open(fromFragment(fragment));
        }
        catch (error) {
            await this.open({});
            this.notice =
                error instanceof RecordingError
                    ? error.message
                    : error instanceof EngineError
                        ? t("badRun", { reason: error.message })
                        : t("badLink");
            this.changed();
        }
    }
    async open(place) {
        if (place.showsAll)
            this.showsAll = true;
        if (place.recording)
            return this.showRecording(await loadRecording(place.recorded), place);
        const isOwn = place.run !== undefined || place.seed !== undefined;
        const named = this.scenes.find(({ id }) => id === place.scene);
        // The texts of a scene are true only for its own cluster.
        const fits = place.run?.seed === named?.run.seed && isEqual(place.run?.setup, named?.run.setup);
        const scene = isOwn ? (fits ? named : undefined) : (named ?? this.scenes[0]);
        const whole = place.run ?? (place.seed === undefined ? scene.run : await drawRun(place.seed));
        const run = { ...whole, until: Math.max(whole.until, place.time ?? 0) };
        const track = await this.load(run);
        const other = place.other && (await this.load(place.other));
        const earlier = this.scenes.slice(0, scene && this.scenes.indexOf(scene));
        const lesson = scene && new Lesson(scene, isOwn ? await this.load(scene.run) : track, earlier);
        const { milestones = [] } = lesson ?? {};
        if (lesson)
            lesson.reached = Math.min(place.reached ?? 1, milestones.length);
        const { steps } = track.moments;
        const first = isOwn ? -1 : (milestones[(place.moment ?? 1) - 1] ?? milestones[0] ?? -1);
        const step = place.step ?? (place.time === undefined ? first : steps.findLastIndex(({ at }) => at <= place.time));
        this.reset(lesson, track, step, place.time);
        if (other)
            this.player.compare(other, firstDifference(run, place.other));
        this.view = place.view ?? "stage";
        if (place.why)
            this.ask(place.why);
        if (place.scene && !named)
            this.notice = t("noScene");
        this.changed();
    }
    async openScene(id) {
        history.pushState(null, "", `#${id}`);
        const { view } = this;
        await this.openLink(id);
        this.set({ view });
    }
    /** Opens a run that belongs to no scene. */
    async openRun(run, finding) {
        const track = await this.load(run);
        history.pushState(null, "", toFragment({ run }));
        this.reset(undefined, track, -1);
        this.finding = finding;
        if (!finding)
            this.player.play();
    }
    /** Opens a recording from a file. */
    async openFile(file) {
        try {
            this.showRecording(parseRecording(await file.text()), {});
            this.isFromFile = true;
        }
        catch (error) {
            this.showError(error);
        }
    }
    /** Shows a recording: the failure, if there is one, or the beginning. */
    showRecording(track, place) {
        const { steps } = track.moments;
        this.reset(undefined, track, place.step ?? (track.recording?.failure ? steps.length - 1 : -1), place.time);
        this.view = place.view ?? "stage";
        if (place.why)
            this.ask(place.why);
        this.changed();
    }
    async load(run) {
        return trackOf(run, await evaluate(run));
    }
    reset(lesson, track, step, time) {
        this.lesson = lesson;
        this.original = lesson?.scene.run ?? track.run;
        this.otherTitle = "whatHappened";
        this.isFromFile = false;
        document.title = lesson ? `${lesson.text.title} · ${t("title")}` : t("title");
        this.selected = this.question = this.dialog = this.finding = this.notice = this.firstIndex = undefined;
        this.player.open(track, step, time);
        this.player.milestones = lesson && !this.hasActed ? lesson.milestones : [];
    }
    /** Shows a moment of the story, without the visitor's actions. */
    toMoment(moment) {
        const { lesson } = this;
        if (lesson)
            this.reset(lesson, lesson.track, lesson.milestones[moment]);
    }
    /** Goes to the beginning of the story. If the visitor acts there, the story is the other outcome. */
    toBeginning() {
        this.toMoment(this.lesson.milestones.length - 1);
        this.player.jump(-1);
    }
    /** The address of the moment that is shown. */
    link() {
        const { lesson, moment = 0 } = this;
        const { track, step, time, other, current } = this.player;
        const place = {};
        if (lesson)
            place.scene = lesson.scene.id;
        if (this.view === "lanes")
            place.view = "lanes";
        if (this.question)
            place.why = this.question.thing;
        if (other)
            place.other = other.run;
        if (this.showsAll && lesson)
            place.showsAll = true;
        if (track.recording)
            Object.assign(place, { recording: true, recorded: nameOf(track.recording) });
        if (!track.recording && (!lesson || this.hasActed))
            place.run = track.run;
        if (this.isAtMoment) {
            if (moment > 0)
                place.moment = moment + 1;
        }
        else {
            if (lesson)
                place.reached = lesson.reached;
            place.time = time;
            if (step < 0 || current?.at === time)
                place.step = step;
        }
        return toFragment(place);
    }
    /** Whether the visitor can change what happens. */
    get canAct() {
        return !this.isEmbedded && !this.player.track.recording;
    }
    /** The visitor acts. Errors of the engine are shown. */
    async act(...kinds) {
        if (!this.canAct)
            return;
        this.selected = this.notice = undefined;
        const { player } = this;
        await this.report(() => player.act(kinds, { prepare: () => this.prepare(kinds[0]), stop: () => this.attempt?.stop }));
    }
    /** The next step of a task waits until the last one has had its effect, however fast the visitor is. */
    prepare(action) {
        const { attempt, player } = this;
        if (!attempt?.fits(attempt.progress(player.step), action, player.time))
            return;
        player.isHeld = false;
        const { waitsAt = -1, own } = attempt;
        if (own.at(-1) <= player.step && player.step < waitsAt)
            player.jump(waitsAt);
    }
    /** Does this work, and shows its error, if it has one. */
    async report(work) {
        try {
            await work();
        }
        catch (error) {
            this.showError(error);
        }
    }
    showError(error) {
        const reason = error instanceof Error ? error.message : String(error);
        this.set({ notice: error instanceof RecordingError ? reason : t("failed", { reason }) });
    }
    async next() {
        this.notice = undefined;
        await this.report(async () => {
            const end = this.player.track.recording ? "recordingEnds" : "nothingToDecide";
            if (!(await this.player.next()))
                this.set({ notice: t(end) });
        });
    }
    ask(thing) {
        this.player.pause();
        const step = this.player.step;
        this.set({ question: { thing, step }, selected: undefined });
        void this.loadCatalog();
    }
    async loadCatalog() {
        if (this.isLoading)
            return;
        this.isLoading = true;
        await this.report(async () => {
            this.catalog = await catalog();
            this.changed();
        });
    }
    /** Shows the run of a finding beside the same actions without the broken rule. */
    async compareWithRule() {
        const { track, step } = this.player;
        const actions = track.run.actions.filter((action) => action.do !== "breakRule");
        await this.report(async () => {
            const other = await this.load({ ...track.run, actions });
            this.otherTitle = "withTheRule";
            this.player.compare(other, firstDifference(track.run, other.run));
            this.player.moveTo(step);
        });
    }
}
/** The time of the first action that only one of the runs has. */
function firstDifference(one, other) {
    const at = one.actions.findIndex((action, number) => JSON.stringify(action) !== JSON.stringify(other.actions[number]));
    const times = at < 0 ? [other.actions[one.actions.length]?.at] : [one.actions[at]?.at, other.actions[at]?.at];
    return Math.min(...times.filter((time) => time !== undefined));
}
