//! The guard: the admission policy that refuses pods without their sidecar.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::control_plane::helm::{NAMESPACE, RELEASE};
use cluster::wait_for;
use k8s_openapi::api::core::v1::Event;
use kube::api::{Api, ListParams};
use programs::command::output;
use programs::ours::chart_folder;

use super::{App, Trial};
use quickstart::applications::probe_pod;

/// The API server needs seconds to enforce a new policy, and an injector that stops answers for up to 15 s.
const TAKES_EFFECT: Duration = Duration::from_mins(1);
const REFUSAL: &str = "the pod has no Dapr sidecar";
const KINDS: &str = "validatingadmissionpolicies,validatingadmissionpolicybindings";

impl Trial {
    /// Runs `test` with the guard `deny` for this namespace. The release must have no guard.
    pub async fn with_strict_guard(&self, test: impl AsyncFnOnce() -> Result<()>) -> Result<()> {
        let label = r"dapr_sidecar_injector.namespaceSelector.matchLabels.kubernetes\.io/metadata\.name";
        let mut helm = self.cluster.helm();
        helm.args(["template", RELEASE]).arg(chart_folder());
        helm.args(["--namespace", NAMESPACE, "--show-only", "templates/injector/guard.yaml"]);
        helm.args(["--set", "dapr_sidecar_injector.guard=deny", "--set", &format!("{label}={}", self.namespace)]);
        self.cluster.admin().apply(&output(&mut helm)?)?;
        let outcome = test().await;
        outcome.and(self.cluster.kubectl(&["delete", KINDS, "dapr-sidecar-injector"]).map(drop))
    }

    /// Waits until an annotated pod is refused, because no injector answers.
    pub async fn refuses_annotated_pods(&self) -> Result<()> {
        let mut pod = probe_pod("bare");
        wait_for("an annotated pod is refused", TAKES_EFFECT, async || {
            let answer = self.dry_run(&pod).await?;
            ensure!(answer.status == 422 && answer.body.contains(REFUSAL), "{}: {}", answer.status, answer.body);
            Ok(Some(()))
        })
        .await?;
        pod["metadata"]["annotations"]["dapr.io/enabled"] = "false".into();
        let answer = self.dry_run(&pod).await?;
        ensure!(answer.status == 201, "a pod that asks for no sidecar was refused: {}", answer.body);
        Ok(())
    }

    /// Applies an application whose pods are refused.
    pub async fn keeps_waiting(&self, app: &App) -> Result<()> {
        self.apply(app.deployment()).await?;
        wait_for("the ReplicaSet says why it has no pod", TAKES_EFFECT, async || {
            let failed = ListParams::default().fields("reason=FailedCreate");
            let events = Api::<Event>::namespaced(self.access.client(), self.namespace).list(&failed).await?;
            let mut messages = events.items.iter().filter_map(|event| event.message.as_deref());
            Ok(messages.any(|message| message.contains(REFUSAL)).then_some(()))
        })
        .await?;
        let pods = self.access.pod_names(self.namespace, &app.id).await?;
        ensure!(pods.is_empty(), "there are pods without a sidecar: {pods:?}");
        Ok(())
    }
}
