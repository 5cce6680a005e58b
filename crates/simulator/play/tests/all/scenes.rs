//! Each scene of the page shows what it claims, and its task can be solved by its steps.

use driftless_play::call;
use serde_json::{Value, json};

/// How far the page evaluates a run after an action.
const AHEAD_US: u64 = 1_500_000;

fn scenes() -> Vec<Value> {
    serde_json::from_str(include_str!("../../../../../page/src/scenes.json")).unwrap()
}

fn evaluate(run: &Value) -> Vec<Value> {
    let answer: Value = serde_json::from_str(&call("evaluate", &run.to_string(), &[])).unwrap();
    assert_eq!(answer.get("error"), None, "{run}");
    answer["ok"]["steps"].as_array().unwrap().clone()
}

/// Whether a step contains a pattern, as `find` in `page/src/moments.ts` decides it.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => {
            part.iter().all(|(key, part)| whole.get(key).is_some_and(|it| contains(it, part)))
        }
        _ => whole == part,
    }
}

fn find(steps: &[Value], pattern: &Value, from: usize) -> Option<usize> {
    (from..steps.len()).find(|&at| contains(&steps[at], pattern))
}

/// The step of a scene's last moment.
fn last_moment(scene: &Value, steps: &[Value]) -> usize {
    let patterns = scene["moments"].as_array().unwrap().iter().filter_map(|it| it.get("at"));
    let after = patterns.fold(0, |from, pattern| {
        find(steps, pattern, from).unwrap_or_else(|| panic!("{}: no {pattern}", scene["id"])) + 1
    });
    after - 1
}

fn at(action: &Value) -> u64 {
    action["at"].as_u64().unwrap()
}

/// Adds an action to the run, as `act` in `page/src/moments.ts` does. Returns all steps, and its own.
fn act(run: &mut Value, time: u64, mut action: Value) -> (Vec<Value>, usize) {
    let actions = run["actions"].as_array_mut().unwrap();
    let place = actions.partition_point(|other| at(other) <= time);
    if action["do"] != "breakRule" {
        actions.truncate(place);
    }
    action["at"] = json!(time);
    actions.insert(place, action);
    run["until"] = json!(time + AHEAD_US);
    let steps = evaluate(run);
    let own = find(&steps, &json!({ "event": { "type": "action", "action": place } }), 0).unwrap();
    (steps, own)
}

#[test]
fn each_scene_has_its_texts() {
    let texts: Value =
        serde_json::from_str(include_str!("../../../../../page/src/text/en.json")).unwrap();
    let count = |list: &Value| list.as_array().map_or(0, Vec::len);
    let names = |map: &Value| map.as_object().map(|map| map.keys().cloned().collect::<Vec<_>>());
    for scene in scenes() {
        let (id, task) = (scene["id"].as_str().unwrap(), &scene["task"]);
        let text = &texts["scenes"][id];
        assert_eq!(count(&text["moments"]), count(&scene["moments"]), "{id}");
        assert_eq!(count(&text["steps"]), count(&task["steps"]), "{id}");
        assert_eq!(names(&text["misses"]), names(&task["misses"]), "{id}");
        assert_eq!(text["question"].is_string(), task.is_object(), "{id}");
        assert!(text["title"].is_string() && text["answer"].is_string(), "{id}");
    }
    let catalog: Value = serde_json::from_str(&call("catalog", "{}", &[])).unwrap();
    for mutation in catalog["ok"]["mutations"].as_array().unwrap() {
        let name = mutation["mutation"].as_str().unwrap();
        assert!(texts["mutations"][name].is_string(), "{name}");
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn each_task_is_solved_by_its_steps_and_not_by_waiting() {
    for scene in scenes() {
        let (id, mut run) = (&scene["id"], scene["run"].clone());
        let story = evaluate(&run);
        let asked = last_moment(&scene, &story);
        let Some(task) = scene.get("task") else { continue };
        let from = if task["before"].is_null() { asked + 1 } else { 0 };
        assert_eq!(find(&story, &task["goal"], from), None, "{id}: without acting");

        let mut time = if from == 0 { 0 } else { at(&story[asked]) };
        let mut goal = None;
        for step in task["steps"].as_array().unwrap() {
            let (steps, own) = act(&mut run, time, step["does"].clone());
            if let Some(until) = step.get("until") {
                time =
                    at(&steps[find(&steps, until, own).unwrap_or_else(|| panic!("{id}: {until}"))]);
            }
            goal = find(&steps, &task["goal"], own);
        }
        assert!(goal.is_some(), "{id}: not solved");
    }
}

fn scene(id: &str) -> Value {
    scenes().into_iter().find(|scene| scene["id"] == id).unwrap()
}

#[test]
fn a_split_vote_elects_no_leader_in_its_term() {
    let mut run = scene("split-vote")["run"].clone();
    run["until"] = json!(1_500_000);
    let steps = evaluate(&run);
    let elected = json!({ "event": { "type": "elected", "term": 2 } });
    assert_eq!(find(&steps, &elected, 0), None);
    let later = json!({ "event": { "type": "elected", "term": 3 } });
    assert!(find(&steps, &later, 0).is_some());
}

#[test]
fn an_isolated_leader_answers_nothing_wrong() {
    let answered = |request: u64, result: Value| json!({ "event": { "type": "answered", "request": request, "result": result } });
    for (id, wrong) in [
        ("isolated-leader", answered(2, json!({}))),
        // The client asks another server in the end.
        ("stale-reads", answered(3, json!({ "value": "1" }))),
    ] {
        let mut run = scene(id)["run"].clone();
        run["until"] = json!(3_000_000);
        assert_eq!(find(&evaluate(&run), &wrong, 0), None, "{id}");
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn only_broken_rules_break_a_property() {
    let broken = json!({ "event": { "type": "broken" } });
    for scene in scenes() {
        let mut run = scene["run"].clone();
        run["until"] = json!(5_000_000);
        assert_eq!(find(&evaluate(&run), &broken, 0), None, "{}", scene["id"]);
    }
}
