//! Each scene of the page shows what it claims, and its question can be answered by trying.

use driftless_play::call;
use serde_json::{Value, json};

/// How long after the last action of a solution its goal is reached.
const PATIENCE_US: u64 = 1_500_000;

fn scenes() -> Vec<Value> {
    serde_json::from_str(include_str!("../../../../page/src/scenes.json")).unwrap()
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

/// The steps of a scene's moments.
fn moments(scene: &Value, steps: &[Value]) -> Vec<usize> {
    let mut found: Vec<usize> = Vec::new();
    for pattern in scene["moments"].as_array().unwrap() {
        let from = found.last().map_or(0, |last| last + 1);
        let at = find(steps, pattern, from);
        found.push(at.unwrap_or_else(|| panic!("{}: no step {pattern}", scene["id"])));
    }
    found
}

fn at(action: &Value) -> u64 {
    action["at"].as_u64().unwrap()
}

/// The run with another action, as `act` in `page/src/moments.ts` makes it.
fn act(run: &mut Value, action: &Value) {
    let actions = run["actions"].as_array_mut().unwrap();
    let place = actions.partition_point(|other| at(other) <= at(action));
    let later = actions.split_off(place);
    actions.push(action.clone());
    if action["do"] == "breakRule" {
        actions.extend(later);
    }
}

#[test]
fn there_are_eighteen_scenes_with_texts() {
    let texts: Value =
        serde_json::from_str(include_str!("../../../../page/src/text/en.json")).unwrap();
    let scenes = scenes();
    assert_eq!(scenes.len(), 18);
    for scene in &scenes {
        let text = &texts["scenes"][scene["id"].as_str().unwrap()];
        let count = |value: &Value| value["moments"].as_array().map_or(0, Vec::len);
        assert_eq!(count(text), count(scene), "{}", scene["id"]);
        for part in ["title", "question", "answer"] {
            assert!(text[part].is_string(), "{}: {part}", scene["id"]);
        }
    }
    let catalog: Value = serde_json::from_str(&call("catalog", "{}", &[])).unwrap();
    for mutation in catalog["ok"]["mutations"].as_array().unwrap() {
        let name = mutation["mutation"].as_str().unwrap();
        assert!(texts["mutations"][name].is_string(), "{name}");
    }
}

#[test]
fn each_scene_ends_with_its_last_moment() {
    for scene in scenes() {
        let steps = evaluate(&scene["run"]);
        let last = *moments(&scene, &steps).last().unwrap();
        assert_eq!(steps[last]["at"], scene["run"]["until"], "{}", scene["id"]);
    }
}

#[test]
fn each_question_is_answered_by_trying() {
    for scene in scenes() {
        let solution = scene["solution"].as_array().unwrap();
        let mut run = scene["run"].clone();
        for action in solution {
            act(&mut run, action);
        }
        run["until"] = json!(at(solution.last().unwrap()) + PATIENCE_US);
        let steps = evaluate(&run);
        let actions = run["actions"].as_array().unwrap();
        let own = actions.iter().position(|action| *action == solution[0]).unwrap();
        let begin = json!({ "event": { "type": "action", "action": own } });
        let begin = find(&steps, &begin, 0).unwrap();
        assert!(find(&steps, &scene["goal"], begin).is_some(), "{}: not reached", scene["id"]);

        // Without the visitor, it does not happen.
        let mut idle = scene["run"].clone();
        idle["until"] = run["until"].clone();
        let idle = evaluate(&idle);
        let acts_in_the_past = solution[0]["at"].as_u64() <= scene["run"]["until"].as_u64();
        let last = *moments(&scene, &idle).last().unwrap();
        let from = if acts_in_the_past { 0 } else { last + 1 };
        assert_eq!(find(&idle, &scene["goal"], from), None, "{}: without acting", scene["id"]);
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
fn only_broken_rules_break_a_property() {
    let broken = json!({ "event": { "type": "broken" } });
    for scene in scenes() {
        let mut run = scene["run"].clone();
        run["until"] = json!(5_000_000);
        assert_eq!(find(&evaluate(&run), &broken, 0), None, "{}", scene["id"]);
    }
}
