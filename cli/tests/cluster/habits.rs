//! What users of kubectl expect: completion, `version`, and the formats of output.

use crate::api_server::{ApiServer, World};
use crate::{assert_has, run, shop};

#[test]
fn commands_flags_values_and_apps_are_completed() {
    let mut world = shop::world();
    world.objects.push(shop::app_pod("odd-0", "c$(odd)", ""));
    let server = ApiServer::start(world);
    for (words, wanted) in [
        ("a", "actors\nanalyze\napps\n:4\n"),
        ("-n apps check --str", "--strict\n:4\n"),
        ("apps -o ", "json\ntext\nwide\nyaml\n:4\n"),
        ("apps --output=y", "yaml\n:4\n"),
        ("analyze ", ":0\n"),
        ("explain DAPR600", "DAPR6001\nDAPR6002\n:4\n"),
        ("describe app c", "cart\n:4\n"),
        ("describe app -n other c", ":4\n"),
        ("jobs --app ", "billing\ncart\n:4\n"),
    ] {
        assert_eq!(run(&mut server.dapr(&format!("__complete -- {words}"))), (0, wanted.into()), "{words}");
    }
}

#[test]
fn version_names_each_program_and_what_it_may_not_see() {
    let (code, text) = run(&mut ApiServer::start(shop::world()).dapr("version --timeout 10m"));
    assert_eq!(code, 0, "{text}");
    let plugin = concat!("kubectl dapr ", env!("CARGO_PKG_VERSION"));
    assert_has(
        &text,
        &[plugin, "kubernetes v1.34.3", "operator 1.18.3 in 2 pods", "sentry no pod", "daprd 1.18.3 in 3 pods"],
    );
    let blind = ApiServer::start(World { forbidden: vec!["dapr-system"], ..shop::world() });
    assert_has(&run(&mut blind.dapr("version --timeout 10m")).1, &["operator not known: you may not list pods"]);
    assert_has(&run(crate::dapr().args(["version", "--client"])).1, &[plugin]);
}

#[test]
fn yaml_has_the_facts_of_json_and_wide_has_more_columns() {
    let server = ApiServer::start(shop::world());
    let output = |arguments: &str| server.dapr(&format!("{arguments} --timeout 10m")).output().unwrap().stdout;
    for command in ["apps", "sidecars", "analyze"] {
        let json: serde_json::Value = serde_json::from_slice(&output(&format!("{command} -o json"))).unwrap();
        let yaml = output(&format!("{command} -o yaml"));
        assert!(
            !yaml.starts_with(b"{") && serde_yaml::from_slice::<serde_json::Value>(&yaml).unwrap() == json,
            "{command}"
        );
    }
    assert_has(&String::from_utf8(output("sidecars -o wide")).unwrap(), &["ADDRESS", "10.0.0.1:50002"]);
    assert_has(&String::from_utf8(output("apps -o wide")).unwrap(), &["CAUSE", "FIX"]);
}

#[test]
fn advice_names_a_command_that_shows_the_manual() {
    let (_, text) = run(&mut ApiServer::start(shop::world()).dapr("check --timeout 10m"));
    let (_, topic) = text.split_once("see: kubectl dapr explain ").expect(&text);
    let (code, page) = run(crate::dapr().args(["explain", topic.lines().next().unwrap()]));
    assert!(code == 0 && page.starts_with('#') && !text.contains("docs/"), "{text}{page}");
}
