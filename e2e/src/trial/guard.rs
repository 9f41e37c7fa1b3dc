//! The admission policy that the chart installs with `guard: deny`, for the namespace of one test.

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
    /// Runs `test` with the policy.
    pub async fn with_guard(&self, test: impl AsyncFnOnce() -> Result<()>) -> Result<()> {
        self.cluster.admin().apply(&self.policy("deny")?)?;
        let outcome = test().await;
        outcome.and(self.cluster.kubectl(&["delete", KINDS, "dapr-sidecar-injector"]).map(drop))
    }

    /// `guard`: the chart's value, `deny` or `warn`.
    fn policy(&self, guard: &str) -> Result<String> {
        let label = r"dapr_sidecar_injector.namespaceSelector.matchLabels.kubernetes\.io/metadata\.name";
        let mut helm = self.cluster.helm();
        helm.args(["template", RELEASE]).arg(chart_folder());
        helm.args(["--namespace", NAMESPACE, "--show-only", "templates/injector/guard.yaml"]);
        let guard = format!("dapr_sidecar_injector.guard={guard}");
        helm.args(["--set", &guard, "--set", &format!("{label}={}", self.namespace)]);
        output(&mut helm)
    }

    /// Waits until the policy in its form `warn` admits an annotated pod with a warning, because no injector answers.
    /// Restores the policy, which takes effect a moment later.
    pub async fn warns_about_annotated_pods(&self) -> Result<()> {
        self.cluster.admin().apply(&self.policy("warn")?)?;
        let pod = probe_pod("bare");
        wait_for("an annotated pod is admitted with a warning", TAKES_EFFECT, async || {
            let answer = self.dry_run(&pod).await?;
            let is_warned = answer.warnings.iter().any(|warning| warning.contains(REFUSAL));
            ensure!(answer.status == 201 && is_warned, "{}: {:?}", answer.status, answer.warnings);
            Ok(Some(()))
        })
        .await?;
        self.cluster.admin().apply(&self.policy("deny")?)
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
