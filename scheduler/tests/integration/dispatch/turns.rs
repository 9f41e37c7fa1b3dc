//! The pause after an interrupted turn of a workflow. The model's sidecars are older than 1.19.

use scheduler::core::{Event, Target};

use super::model::{Model, actor, once, seconds};

fn workflow(id: &str) -> Target {
    actor("dapr.internal.ns.a.workflow", id)
}

fn deliveries(model: &Model) -> Vec<(&str, i128)> {
    model.names().into_iter().zip(model.times()).collect()
}

#[test]
fn only_the_workflow_whose_turn_was_interrupted_pauses() {
    let (mut model, activity) = (Model::silent(), actor("dapr.internal.ns.a.activity", "1"));
    let stream = model.open(&[&workflow("1"), &activity]);
    model.schedule(&workflow("1"), "turn", once("0s"));
    model.schedule(&activity, "activity", once("0s"));
    model.pass(seconds(10));
    model.delivered.clear();
    model.close(stream);
    model.open(&[&workflow("1"), &activity]);
    model.schedule(&workflow("1"), "event", once("0s"));
    model.schedule(&workflow("2"), "other", once("0s"));
    model.pass(seconds(10));
    assert_eq!(deliveries(&model), [("activity", 10_000), ("other", 10_000), ("turn", 12_000), ("event", 12_000)]);
}

#[test]
fn a_new_leader_pauses_the_turns_that_were_due_before_it() {
    let mut model = Model::silent();
    model.schedule(&workflow("1"), "old", once("0s"));
    model.schedule(&workflow("2"), "timer", once("1s"));
    model.forget_streams();
    model.feed(Event::AllStreamsReported);
    model.open(&[&workflow("1")]);
    model.schedule(&workflow("3"), "new", once("-1h"));
    model.pass(seconds(10));
    assert_eq!(deliveries(&model), [("new", 0), ("timer", 1000), ("old", 2000)]);
}
