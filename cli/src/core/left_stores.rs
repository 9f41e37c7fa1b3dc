//! Plans how to read jobs from volumes: the stores that this project's scheduler has left after a rollback to
//! upstream's, and the claim of the scheduled backups. No image has a shell, so the scheduler's own commands read each
//! volume in a pod of its own, a *reader*.

use k8s_openapi::api::apps::v1::ControllerRevision;
use serde_json::{Value, json};

/// The name of the scheduler's volume claim template. Each claim is named `<VOLUME>-<pod name>`.
pub const VOLUME: &str = "dapr-scheduler-data-dir";
/// Where a reader mounts the claim of the scheduled backups, as their CronJob does.
pub const BACKUPS: &str = "/backups";
/// The time after which Kubernetes stops a reader that nobody has deleted, in seconds.
const LIFETIME: u32 = 3600;

/// The pod template with which this project's scheduler last ran.
#[derive(Debug)]
pub struct Template(Value);

impl Template {
    /// Finds the template in the newest revision of the scheduler's StatefulSet that ran this project's scheduler.
    pub fn last_of_ours(revisions: Vec<ControllerRevision>) -> Option<Self> {
        let templates =
            revisions.into_iter().filter_map(|one| Some((one.revision, one.data?.0["spec"]["template"].take())));
        let ours = templates.filter(|(_, template)| template["metadata"]["labels"]["dapr.io/implementation"] == "rust");
        ours.max_by_key(|(revision, _)| *revision).map(|(_, mut template)| Self(template["spec"].take()))
    }

    fn container(&self) -> &Value {
        &self.0["containers"][0]
    }

    /// The command that writes a backup of the store of the replica with this pod name to standard output.
    pub fn backup_command(&self, replica: &str) -> Option<[String; 4]> {
        let mut arguments = self.container()["args"].as_array()?.iter().filter_map(Value::as_str);
        let folder = arguments.find_map(|argument| argument.strip_prefix("--etcd-data-dir="))?;
        let store = format!("--store={}/jobs.redb", folder.replace("$(SCHEDULER_ID)", replica));
        Some(["/scheduler".into(), "backup".into(), "--position".into(), store])
    }

    /// Where the scheduler mounted its claim.
    pub fn data_folder(&self) -> Option<&str> {
        self.container()["volumeMounts"].as_array()?.iter().find(|mount| mount["name"] == VOLUME)?["mountPath"].as_str()
    }

    /// The reader that mounts `claim` at `folder`. If a pod uses the claim, `node` must be its node, because most
    /// volumes can be attached to only one. The reader has none of the scheduler's labels, so no Service selects it.
    pub fn reader(&self, (claim, folder): (&str, &str), node: Option<&str>, image: Option<&str>) -> Value {
        let (pod, container) = (&self.0, self.container());
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"generateName": "dapr-store-reader-", "labels": {"app": "dapr-store-reader"}},
            "spec": {
                "nodeName": node,
                "nodeSelector": node.is_none().then(|| &pod["nodeSelector"]),
                "restartPolicy": "Never",
                "activeDeadlineSeconds": LIFETIME,
                "terminationGracePeriodSeconds": 1,
                "automountServiceAccountToken": false,
                "serviceAccountName": pod["serviceAccountName"],
                "securityContext": pod["securityContext"],
                "imagePullSecrets": pod["imagePullSecrets"],
                "tolerations": pod["tolerations"],
                "containers": [{
                    "name": "reader",
                    "image": image.map_or_else(|| container["image"].clone(), Value::from),
                    "imagePullPolicy": container["imagePullPolicy"],
                    "securityContext": container["securityContext"],
                    "resources": container["resources"],
                    // This waits for input that never comes, and so keeps the container running.
                    "command": ["/scheduler", "restore", "--check"],
                    "stdin": true,
                    "volumeMounts": [{"name": "data", "mountPath": folder, "readOnly": true}, {"name": "tmp", "mountPath": "/tmp"}],
                }],
                "volumes": [
                    {"name": "data", "persistentVolumeClaim": {"claimName": claim, "readOnly": true}},
                    {"name": "tmp", "emptyDir": {}},
                ],
            },
        })
    }
}

/// Parses the Raft term and log index of a store from the messages that [`Template::backup_command`] prints.
pub fn position(messages: &str) -> Option<(u64, u64)> {
    let (term, index) = messages.lines().find_map(|line| line.strip_prefix("term: ")?.split_once(", index: "))?;
    term.parse().ok().zip(index.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::facts::object::typed;

    fn revision(number: u8, implementation: &str) -> ControllerRevision {
        let container = json!({
            "image": format!("scheduler:{number}"),
            "args": ["--etcd-data-dir=/data/dapr/$(SCHEDULER_ID)"],
            "volumeMounts": [{"name": "other", "mountPath": "/other"}, {"name": VOLUME, "mountPath": "/data/"}],
        });
        let metadata = json!({"labels": {"dapr.io/implementation": implementation}});
        let template = json!({"metadata": metadata, "spec": {"containers": [container]}});
        typed(&json!({"revision": number, "data": {"spec": {"template": template}}})).unwrap()
    }

    #[test]
    fn a_reader_has_the_image_that_last_wrote_the_store_and_cannot_change_it() {
        assert!(Template::last_of_ours(vec![revision(1, "")]).is_none());
        let template = Template::last_of_ours(vec![revision(3, "rust"), revision(2, "rust"), revision(4, "")]).unwrap();
        let container = &template.reader(("s-1", template.data_folder().unwrap()), None, None)["spec"]["containers"][0];
        assert_eq!(container["image"], "scheduler:3");
        assert_eq!(container["volumeMounts"][0], json!({"name": "data", "mountPath": "/data/", "readOnly": true}));
        assert_eq!(template.backup_command("s-1").unwrap()[3], "--store=/data/dapr/s-1/jobs.redb");
    }

    #[test]
    fn a_later_term_is_newer_than_a_longer_log() {
        assert!(position("warning: torn\nterm: 10, index: 5\njobs saved: 1\n") > position("term: 9, index: 70\n"));
        assert_eq!(position("jobs saved: 1\n"), None);
    }
}
