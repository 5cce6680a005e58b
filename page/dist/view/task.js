/** The task of a scene: its question, the next step, a hint after a failure, and the answer. */
import { h } from "../dom.js";
import { tell } from "../facts.js";
import { rich, t, story as texts } from "../text.js";
import { paper } from "./card.js";
export function wordsOf({ lesson, attempt, player }) {
    if (!lesson?.isAsked)
        return undefined;
    const { text, scene, milestones } = lesson;
    const { task } = scene;
    const fill = (words = "") => tell(words, lesson.track, milestones.at(-1));
    if (!task || !attempt) {
        const isAtEnd = player.step >= milestones.at(-1);
        return isAtEnd ? { title: t("conclusion"), text: fill(text.answer), isSolved: true } : undefined;
    }
    if (attempt.goal !== undefined && attempt.goal <= player.step) {
        return {
            title: fill(text.question),
            text: tell(text.answer, player.track, attempt.goal),
            isSolved: true,
        };
    }
    const done = attempt.progress(player.step);
    const hint = attempt.hint(player.step);
    const willSolve = attempt.goal !== undefined && attempt.own[0] <= player.step && task.isOpen;
    const mustGoBack = done === 0 && !willSolve && player.time > (task.before ?? player.time);
    const mustReturn = task.before === undefined && !hint && player.time < attempt.askedAt;
    const isHidden = task.isSecret && !lesson.isRevealed;
    const next = willSolve || mustReturn ? undefined : text.steps?.[attempt.next(player.step) ?? -1];
    const step = mustGoBack
        ? t("goBackStep")
        : next
            ? fill(next)
            : hint || attempt.hasStrayed(player.step)
                ? undefined
                : t("watch");
    const counts = task.steps.length > 1 && next && !isHidden;
    return {
        title: counts ? t("tryItStep", { number: done + 1, count: task.steps.length }) : t("tryIt"),
        text: fill(text.question),
        hint,
        step: isHidden || mustReturn ? undefined : step,
        mustReturn,
        mustGoBack,
    };
}
export function task(app) {
    const words = wordsOf(app);
    if (!words || !app.lesson)
        return null;
    const { title, text, isSolved, hint, step } = words;
    return h("section", { key: "task", class: `task ${isSolved ? "is-solved" : ""}`, tabindex: -1 }, h("h2", {}, isSolved && app.attempt && h("span", { class: "ok" }, "✓ "), title), h("p", { class: "question" }, rich(text)), !app.attempt && paper(), hint && h("p", { key: "hint", class: "hint" }, h("b", {}, t("hint")), " ", rich(hint)), step && h("p", { key: "step", class: "step" }, rich(step)), h("p", { key: "buttons", class: "buttons" }, isSolved ? onward(app, app.lesson) : help(app, app.lesson, words)));
}
function onward(app, { scene }) {
    const next = app.scenes[app.scenes.indexOf(scene) + 1];
    if (!next)
        return h("span", { class: "end" }, t("lessonEnds"));
    const label = t("nextScene", { title: texts.scenes[next.id]?.title ?? "" });
    return button("nextScene", label, () => app.openScene(next.id), "primary");
}
function help(app, lesson, { hint, step, mustGoBack, mustReturn }) {
    const { player, attempt } = app;
    if (mustGoBack)
        return button("goBack", t("goBack"), () => app.toBeginning(), "primary");
    const restart = () => app.toMoment(lesson.milestones.length - 1);
    if (mustReturn)
        return button("tryAgain", t("toQuestion"), restart);
    const next = lesson.scene.task?.steps[attempt?.next(player.step) ?? -1];
    const showMe = () => {
        if (step)
            return app.act(next.does);
        lesson.isRevealed = true;
        return app.changed();
    };
    return [
        (hint || app.hasActed) && button("tryAgain", t("tryAgain"), restart),
        next && button("showMe", t(step ? "doIt" : "showMe"), showMe),
    ];
}
function button(name, label, press, kind) {
    // The first click of a double click replaces the buttons, so the second one would press another.
    const onclick = (event) => event.detail < 2 && void press();
    return h("button", { key: name, class: kind, "data-control": name, onclick }, label);
}
