//! Saves the Helm values of the installation in a backup, and tells the user about them in a restore.

use std::fs::File;
use std::path::Path;

use anyhow::{Context as _, Result};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Secret;
use serde_json::Value;

use super::files::write;
use crate::cluster::Cluster;
use crate::control_plane;
use crate::core::backup::VALUES;
use crate::core::facts::identity::Identity;
use crate::core::facts::object::annotation;
use crate::core::facts::role::Role;
use crate::core::output::words::{printable, some, word};
use crate::core::saved_values::{self, LEFT_OUT};

/// The annotation in which Helm names the release of an object.
pub const RELEASE: &str = "meta.helm.sh/release-name";

/// The Helm values that the user gave, from the Secret of the control plane's deployed Helm release.
async fn given(cluster: &Cluster) -> Result<Value> {
    let sentry =
        cluster.own_objects::<Deployment>().get(Role::Sentry.workload()).await.context("sentry's Deployment")?;
    let labels = format!("owner=helm,status=deployed,name={}", annotation(&sentry.metadata, RELEASE));
    let releases = cluster.own_objects::<Secret>().with_labels(&labels);
    let given = releases.list(|secret| saved_values::given(&secret.data?.get("release")?.0)).await?;
    given.into_iter().next().context("no Secret has a Helm release of the control plane")
}

async fn trust_domain(cluster: &Cluster) -> Result<String> {
    let sentries = control_plane::pods(cluster, Role::Sentry).await.context("sentry's pods")?;
    Identity::of(sentries.first(), Vec::new()).trust_domain.context("no pod of sentry names one")
}

/// Writes the values file into `folder`, and prints a note about any part that could not be read.
pub async fn save(cluster: &Cluster, folder: &Path) -> Result<()> {
    let (given, trust_domain) = tokio::join!(given(cluster), trust_domain(cluster));
    let unread = [
        given.as_ref().err().map(|error| format!("the Helm values, which could not be read: {error:#}")),
        trust_domain.as_ref().err().map(|error| format!("the trust domain, which could not be read: {error:#}")),
    ];
    let unread = unread.iter().flatten().map(|what| printable(what));
    let comments =
        unread.inspect(|what| eprintln!("note: the backup lacks {what}")).map(|it| [LEFT_OUT, &it, "\n"].concat());
    let values = saved_values::file(&given.unwrap_or_default(), trust_domain.ok().as_deref());
    write(&folder.join(VALUES), &comments.chain([values]).collect::<String>())
}

/// Prints the command that installs `release` with the values of the backup in `folder`. If sentry already runs,
/// `installed` is its trust domain, and a warning is printed if the backup has another one.
pub fn tell(folder: &Path, release: &str, namespace: &str, installed: Option<&str>) {
    let path = folder.join(VALUES);
    let file = File::open(&path).and_then(literals::text_file::read);
    let (path, release) = (word(&path.to_string_lossy()), word(release));
    let saved = file.as_deref().ok().and_then(saved_values::trust_domain);
    let line = match (&file, installed) {
        (Err(_), None) => "no sentry runs: install the chart with your former values, which this backup lacks".into(),
        (Err(_), Some(_)) => return,
        (Ok(_), None) => {
            format!("no sentry runs: `helm install {release} CHART --namespace {namespace} --values {path} --wait`")
        }
        (Ok(_), Some(installed)) => match saved.filter(|saved| saved != installed) {
            Some(saved) => {
                format!("warning: the trust domain is {installed}, but was {saved}; the former values are in {path}")
            }
            None => format!("the Helm values of the backup are in {path}"),
        },
    };
    eprintln!("{}", printable(&line));
    let left_out: Vec<_> =
        file.iter().flat_map(|file| file.lines()).filter_map(|it| it.strip_prefix(LEFT_OUT)).collect();
    if !left_out.is_empty() {
        eprintln!("note: that file leaves out {}", printable(&some(left_out)));
    }
}
