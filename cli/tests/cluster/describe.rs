//! `describe app` joins what the operator's replicas and the sidecars tell.

use crate::api_server::{ApiServer, World};
use crate::{assert_has, run, shop};

fn described(world: World) -> String {
    let (code, text) = run(&mut ApiServer::start(world).dapr("describe app cart --timeout 10m"));
    assert_eq!(code, 0, "{text}");
    text
}

#[test]
fn what_each_replica_has_sent_is_told_apart_from_what_is_loaded() {
    let text = described(shop::world());
    assert_has(
        &text,
        &[
            "carts state.in-memory cart-0 got generation 2, 3h ago; cart-1 got generation 1, 5h ago; the newest is 2 by 2 of 2 pods\n",
            "events pubsub.in-memory 2 pods got generation 2, 3h to 5h ago not by cart-0, cart-1; the log of daprd may tell why\n",
            "carts state.in-memory withheld from cart-1 for 3h: the sidecar does not read what it is sent\n",
            "locked state.in-memory withheld from cart-0, cart-1 for 3h: a Secret that it refers to does not exist\n",
            "orders state.in-memory its scopes are billing\n",
        ],
    );
    assert_eq!(text.matches("locked").count(), 1, "{text}");
}

#[test]
fn a_silent_replica_leaves_a_gap_only_for_its_own_sidecars() {
    let mut world = shop::world();
    world.pages.retain(|page, _| !page.starts_with("dapr-operator-1"));
    let gap = "What was sent to cart-1 is not known: port 8081 of dapr-operator-1 does not answer";
    assert_has(&described(world), &[gap, "carts state.in-memory cart-0 got generation 2, 3h ago by 2 of 2 pods\n"]);
}

#[test]
fn with_upstreams_operator_the_sidecars_still_tell_what_they_have_loaded() {
    let mut world = shop::world();
    for labels in world.objects.iter_mut().filter_map(|object| object["metadata"]["labels"].as_object_mut()) {
        labels.remove("dapr.io/implementation");
    }
    let gap = "What was sent to cart-0, cart-1 is not known: upstream's operator does not report it.";
    assert_has(&described(world), &[gap, "carts state.in-memory - by 2 of 2 pods\n"]);
}

#[test]
fn without_the_right_to_forward_ports_nothing_is_called_sent_or_loaded() {
    let text = described(World { forbidden: vec!["portforward"], ..shop::world() });
    let gaps = ["not known: you may not forward ports in the namespace dapr-system", "cart-0: no report: you may not"];
    assert_has(&text, &[gaps[0], gaps[1], "carts state.in-memory - not reported\n"]);
}

#[test]
fn an_app_with_actors_but_no_store_has_a_finding_and_is_no_host() {
    let text = described(shop::world());
    assert!(
        text.contains("DAPR1017: the app hosts the actor type \"Cart\"") && !text.contains("Actor types:"),
        "{text}"
    );
    let (_, text) = run(&mut ApiServer::start(shop::world()).dapr("actors --timeout 10m"));
    assert_has(&text, &["No host is found in what could be read.", "no actor state store (DAPR1017): shop/cart."]);
}
