//! The chart's examples, judged by the real CRDs of their tools.

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use cluster::manifests::objects;
use programs::command::{output, output_with_input};
use programs::ours::chart_folder;
use serde_json::Value;

/// The part of an example's last document at this JSON pointer.
pub fn example(name: &str, pointer: &str) -> Result<Value> {
    let all = objects(&chart_folder().join("examples").join(name))?;
    all.last().and_then(|it| it.pointer(pointer)).cloned().with_context(|| format!("{name} lacks {pointer}"))
}

fn all_pass(cluster: &Cluster) -> Result<()> {
    let validate = |text: &str| {
        let arguments = ["create", "--dry-run=server", "--validate=strict", "--filename=-"];
        output_with_input(&mut cluster.kubectl_command(arguments), text)
    };
    for name in ["flux.yaml", "flux-takeover.yaml", "argocd.yaml"] {
        for mut object in objects(&chart_folder().join("examples").join(name))? {
            object["metadata"]["namespace"] = "default".into();
            validate(&object.to_string()).context(name)?;
            object["spec"]["misspelt"] = true.into();
            ensure!(validate(&object.to_string()).is_err(), "the schema for {name} admits any field");
        }
    }
    let mut helm = cluster.helm();
    helm.arg("template").arg(chart_folder()).arg("--show-only=templates/networkpolicies.yaml");
    helm.args(["enabled", "cilium", "ciliumWebhooks"].map(|key| format!("--set=global.networkPolicy.{key}=true")));
    let created = validate(&output(&mut helm)?)?;
    ensure!(created.matches("ciliumnetworkpolicy").count() == 3, "{created}");
    Ok(())
}

pub fn examples_and_ciliums_policies_pass_their_schemas() -> Result<()> {
    let (cluster, crds) = (Cluster::current()?, programs::platforms::crds()?);
    let files = || crds.iter().map(|file| format!("--filename={}", file.display()));
    let kubectl = |line: &str| output(cluster.kubectl_command(line.split(' ')).args(files())).map(drop);
    kubectl("apply --server-side")?;
    kubectl("wait --for=condition=Established")?;
    all_pass(&cluster).and(kubectl("delete"))
}
