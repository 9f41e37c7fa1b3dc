//! The layouts of real repositories: environments, charts, overlays, and folders for `dapr run`.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{Run, plugin, run};

pub const CHART: &str = "apiVersion: v2\nname: shop\nversion: 1.0.0\n";
/// daprd loads it from a file, and the API server refuses it.
const LOOSE: &str =
    "{apiVersion: dapr.io/v1alpha1, kind: Component, metadata: {name: a}, spec: {type: state.in-memory}}";

pub struct Repository(pub TempDir);

impl Repository {
    pub fn of(files: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        for (path, text) in files {
            let path = folder.path().join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
            fs::write(path, text).expect("a file");
        }
        Self(folder)
    }

    pub fn command(&self, args: &str) -> Command {
        let mut command = plugin();
        command.arg("analyze").args(args.split(' ')).current_dir(&self.0);
        command
    }

    fn analyze(&self, args: &str) -> Run {
        run(self.command(args), b"")
    }

    fn problems(&self, args: &str) -> Value {
        problems(&self.analyze(&format!("{args} -o json")))
    }
}

/// File and code of each warning and error.
pub fn problems(run: &Run) -> Value {
    let rows = run.findings(&["/severity", "/position/file", "/code"]);
    let rows = rows.as_array().expect("a list").iter().filter(|row| row[0] != "info");
    rows.map(|row| json!([row[1], row[2]])).collect()
}

pub fn component(name: &str, type_name: &str, keys: &str) -> String {
    format!(
        "apiVersion: dapr.io/v1alpha1\nkind: Component\nmetadata:\n  name: {name}\n\
         spec:\n  type: {type_name}\n  version: v1\n  metadata: [{keys}]\n"
    )
}

fn app(id: &str) -> String {
    let annotations = json!({"dapr.io/enabled": "true", "dapr.io/app-id": id, "dapr.io/app-port": "80"});
    let template = json!({"metadata": {"annotations": annotations}, "spec": {"containers": [{"name": "app"}]}});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": id}, "spec": {"template": template}})
        .to_string()
}

fn subscription(app: &str) -> String {
    let spec = json!({"pubsubname": "bus", "topic": "a", "route": "/"});
    json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Subscription", "metadata": {"name": "s"}, "spec": spec, "scopes": [app]})
        .to_string()
}

#[test]
fn every_copy_of_an_object_is_checked_and_counted() {
    let [wrong, right] = ["state.reddis", "state.in-memory"].map(|type_name| component("carts", type_name, ""));
    let files = [("dev/a.yaml", &*wrong), ("dev/b.yaml", &right), ("prod/a.yaml", &right), ("test/a.yaml", &right)];
    let run = Repository::of(&files).analyze(". dev -o json");
    assert_eq!(
        (problems(&run), &run.json()["objects"], run.code),
        (json!([["./dev/a.yaml", "DAPR1003"]]), &json!(4), 1)
    );
    let complete = |args| Repository::of(&files).problems(args).as_array().unwrap().len();
    assert_eq!([". --complete", ". --complete --exclude b.yaml"].map(complete), [2, 1]);

    let joined = Repository::of(&[("a.yaml", &format!("{wrong}---\n{right}"))]);
    assert_eq!(joined.problems("."), json!([["./a.yaml", "DAPR1003"], ["./a.yaml", "DAPR1028"]]));
}

#[test]
fn a_reference_leads_to_the_nearest_copy() {
    let bus = |app: &str| component("bus", "pubsub.in-memory", "") + &format!("scopes: [{app}]");
    let repository = Repository::of(&[
        ("dev/components/bus.yaml", &bus("cart")),
        ("dev/topics/s.yaml", &subscription("mail")),
        ("prod/components/bus.yaml", &bus("mail")),
        ("prod/topics/s.yaml", &subscription("mail")),
    ]);
    assert_eq!(repository.problems("."), json!([["./dev/topics/s.yaml", "DAPR2001"]]));
}

#[test]
fn folders_conflict_unless_they_are_alternatives() {
    let store = |name| component(name, "state.in-memory", "{name: actorStateStore, value: 'true'}");
    let (one, two, other) = (store("one"), store("two"), component("one", "pubsub.in-memory", ""));
    let repository = Repository::of(&[("a/s.yaml", &one), ("b/s.yaml", &two), ("c/s.yaml", &other)]);
    assert_eq!(repository.problems("a b"), json!([["b/s.yaml", "DAPR1016"]]));
    assert_eq!(repository.problems("c a b"), json!([]));
}

#[test]
fn templates_are_skipped_with_a_note_and_manifests_beside_them_are_checked() {
    let repository = Repository::of(&[
        ("chart/Chart.yaml", CHART),
        ("chart/templates/a.yaml", &component("{{ .Release.Name }}", "state.redis", "")),
        ("chart/templates/b.yaml", &component("b", "'{{ .Values.type }}'", "")),
        ("chart/templates/plain.yaml", &component("plain", "state.reddis", "")),
        ("jinja/c.yaml", &format!("{{% if store %}}\n{}", component("c", "state.redis", ""))),
        ("arm.json", "{\"apiVersion\": ]"),
        ("carts.yaml", &component("carts", "state.reddis", "")),
    ]);
    let run = repository.analyze(". -o json");
    assert_eq!(problems(&run), json!([["./carts.yaml", "DAPR1003"], ["./chart/templates/plain.yaml", "DAPR1003"]]));
    assert!(run.err.contains("skipped 3 templates: ./chart/templates/a.yaml"), "{}", run.err);
    assert!(run.err.contains("skipped 1 invalid file: ./arm.json"), "{}", run.err);
    assert_eq!(["chart/templates/a.yaml", "jinja"].map(|path| repository.analyze(path).code), [2, 2]);
    assert_eq!(Repository::of(&[("a.yaml", "apiVersion: dapr.io/v1alpha1\nkind: ]")]).analyze(".").code, 2);
}

#[test]
fn a_patch_is_skipped_and_may_add_what_its_base_lacks() {
    let repository = Repository::of(&[
        ("base/kustomization.yaml", "resources: [carts.yaml, bus.yaml]"),
        ("base/carts.yaml", &component("carts", "state.redis", "{name: redisHost, value: ''}")),
        ("base/bus.yaml", &component("bus", "pubsub.redis", "{name: redisHost, value: ''}")),
        ("prod/kustomization.yaml", "resources: [../base]\npatches: [{path: host.yaml}]"),
        (
            "prod/host.yaml",
            "{apiVersion: dapr.io/v1alpha1, kind: Component, metadata: {name: carts}, spec: {metadata: []}}",
        ),
    ]);
    let run = repository.analyze(". -o json");
    assert_eq!(problems(&run), json!([["./base/bus.yaml", "DAPR1006"]]));
    assert!(run.err.contains("skipped 1 patch file: ./prod/host.yaml; --render"), "{}", run.err);
}

#[test]
fn exclude_matches_the_end_of_a_path() {
    let wrong = |name| component(name, "state.reddis", "");
    let repository = Repository::of(&[
        ("a/tests/x.yaml", &wrong("a")),
        ("b/x.dev.yaml", &wrong("b")),
        ("contests/x.yaml", &wrong("c")),
    ]);
    for (args, left) in [
        ("-f . --exclude tests/", 2),
        (". --exclude *.d?v.yaml --exclude ./a/tests", 1),
        (". --exclude a/**/x.yaml", 2),
        (". --exclude a/*.yaml", 3),
        ("-f b/x.dev.yaml --filename a --exclude *.dev.yaml", 1),
    ] {
        assert_eq!(repository.problems(args).as_array().unwrap().len(), left, "{args}");
    }
}

#[test]
fn a_folder_for_dapr_run_is_recognised_by_what_names_it_or_by_its_content() {
    let compose =
        "services:\n  a:\n    command: [./daprd, -resources-path, /dapr/parts]\n    volumes: ['./x/:/dapr:ro']";
    for (path, text) in [
        ("dapr.yaml", "version: 1\ncommon: {resourcesPath: ./x/parts/}\napps: [{appID: a, appDirPath: a}]"),
        ("dapr.yaml", "version: 1\napps: [{appDirPath: a, resourcesPaths: [../x/parts]}]"),
        ("compose.yml", compose),
        ("README.md", "cd a\ndapr run --app-id a \\\n  --resources-path=../x/parts -- npm start"),
        ("x/parts/env.yaml", &component("env", "secretstores.local.env", "")),
        ("x/parts/bus.yaml", &component("bus", "pubsub.redis", "{name: redisHost, value: 'localhost:6379'}")),
    ] {
        let repository = Repository::of(&[("x/parts/a.yaml", LOOSE), (path, text)]);
        let run = repository.analyze(". --complete");
        assert!(
            run.code == 0 && run.err.contains("seems to read 1 folder: ./x/parts;"),
            "{text}{}{}",
            run.out,
            run.err
        );
        assert_eq!(repository.analyze(". --kubernetes x").code, 1, "{text}");
    }
    let unmarked = Repository::of(&[("x/parts/a.yaml", LOOSE)]);
    assert_eq!(
        [".", ". --self-hosted x", "--self-hosted x/parts/a.yaml"].map(|args| unmarked.analyze(args).code),
        [1, 0, 0]
    );
}

#[test]
fn a_folder_for_kubernetes_stays_so_despite_a_loopback_address() {
    let bus = component("bus", "pubsub.redis", "{name: redisHost, value: 'localhost:6379'}");
    for files in [&[("k8s/bus.yaml", &*bus)][..], &[("x/bus.yaml", &bus), ("x/app.yaml", &app("cart"))]] {
        assert_eq!(Repository::of(files).analyze(". -o json").findings(&["/code"]), json!([["DAPR1031"]]));
    }
}

#[test]
fn a_folder_for_dapr_run_may_also_serve_the_cluster() {
    let bus = component("bus", "pubsub.redis", "{name: redisHost, value: 'localhost:6379'}");
    let files = [("parts/bus.yaml", &*bus), ("k8s/app.yaml", &app("cart")), ("k8s/s.yaml", &subscription("cart"))];
    assert_eq!(Repository::of(&files).problems(". --complete"), json!([]));

    let both = [("parts/a.yaml", LOOSE), ("run.sh", "dapr run -d parts\nkubectl apply -f ./parts")];
    assert_eq!(Repository::of(&both).analyze(".").code, 1);
}

#[test]
fn beside_folders_for_dapr_run_one_without_any_sign_may_lack_what_only_kubernetes_needs() {
    let repository = Repository::of(&[
        ("local/env.yaml", &component("env", "secretstores.local.env", "")),
        ("other/a.yaml", LOOSE),
        ("prod/a.yaml", &LOOSE.replace("name: a", "name: a, namespace: shop")),
    ]);
    assert_eq!(repository.problems("."), json!([["./prod/a.yaml", "DAPR1004"], ["./prod/a.yaml", "DAPR1004"]]));
    assert_eq!(["local other", "local --kubernetes other"].map(|args| repository.analyze(args).code), [0, 1]);
}

#[test]
fn for_dapr_run_only_what_daprd_minds_is_a_mistake() {
    let carts = component("Carts", "state.in-memory", "{name: keyPrefix, secretKeyRef: {name: A_B, key: 1}}");
    let repository = Repository::of(&[
        ("env.yaml", &component("env", "secretstores.local.env", "")),
        ("carts.yaml", &format!("{carts}auth: {{secretstore: env}}\nscopes: [cart]")),
        ("config.yaml", "{apiVersion: dapr.io/v1alpha1, kind: Configuration, spec: {mtls: {enabled: true}}}"),
        ("wrong.yaml", &(component("wrong", "state.reddis", "") + "scope: [cart]")),
    ]);
    let found = repository.analyze(". -o json").findings(&["/position/file", "/code", "/severity"]);
    assert_eq!(found, json!([["./wrong.yaml", "DAPR1003", "error"], ["./wrong.yaml", "DAPR1001", "warning"]]));
}

#[test]
fn a_name_is_an_error_only_beside_an_app_or_in_complete_files() {
    let store = component("myStore", "state.in-memory", "");
    let repository = Repository::of(&[("a/store.yaml", &store), ("a/app.yaml", &app("cart"))]);
    let found = |args| repository.analyze(args).findings(&["/code", "/severity", "/fix"]);
    assert_eq!(found("a -o json"), json!([["DAPR1030", "error", "write \"mystore\""]]));
    assert_eq!(found("--kubernetes a/store.yaml --complete --suppress DAPR1013 -o json"), found("a -o json"));
    assert_eq!(found("a/store.yaml -o json"), json!([["DAPR1030", "info", "write \"mystore\""]]));
}

#[test]
fn notes_of_one_rule_are_folded() {
    let repository = Repository::of(&[("a.yaml", &(component("a", "state.in-memory", "") + "scopes: [a, b, c]"))]);
    let folded = repository.analyze(".").out;
    assert!(folded.contains("  also    2 more notes of this rule") && folded.ends_with("3 notes\n"), "{folded}");
    let shown =
        [".", ". --all-notes", ". --fail-on info"].map(|args| repository.analyze(args).out.matches("DAPR1014").count());
    assert_eq!(shown, [1, 3, 3]);
}

#[test]
fn a_file_that_cannot_be_read_hides_no_finding_in_others() {
    let typo = component("a", "state.reddis", "");
    let repository = Repository::of(&[
        ("a.yaml", "apiVersion: dapr.io/v1alpha1\nkind: ["),
        ("z.yaml", &typo),
        (".dapr/a.yaml", LOOSE),
    ]);
    fs::File::create(repository.0.path().join("data.json")).unwrap().set_len(70 << 20).unwrap();
    let run = repository.analyze("none.yaml . -o json");
    assert_eq!((run.code, problems(&run)), (2, json!([["./z.yaml", "DAPR1003"]])));
    assert!(
        ["none.yaml", "a.yaml:", "data.json", "hidden folder: ./.dapr"].iter().all(|part| run.err.contains(part)),
        "{}",
        run.err
    );
}

#[test]
fn a_variable_of_compose_stands_for_any_name() {
    let compose = "services: {a: {command: 'daprd --config /conf/app_${MODE:-on}.yaml', volumes: ['./conf:/conf']}}";
    let repository = Repository::of(&[("compose.yaml", compose), ("conf/app_off.yaml", LOOSE)]);
    assert_eq!(repository.problems("."), json!([]));
}
