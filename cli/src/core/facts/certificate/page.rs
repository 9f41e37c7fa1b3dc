//! The content of the web page "Certificates".

use jiff::Timestamp;

use crate::core::facts::certificate::{Certificate, RENEWAL_TIME, Trust};
use crate::core::facts::pod::Pod;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::output::view::{Block, Cell};

/// Builds three tables: the published roots, the issuer's chain, and the sidecars that lack a published root.
pub fn view(
    anchors: &Seen<Vec<Certificate>>,
    chain: &Seen<Vec<Certificate>>,
    pods: &Seen<Vec<Pod>>,
    now: Timestamp,
) -> Vec<Block> {
    let unknown = |reason: &Unseen| Block::warning(format!("Not known: {reason}."));
    let authorities = |certificates: &Vec<Certificate>| {
        let rows = certificates.iter().map(|one| {
            let end = one.not_after.strftime("%Y-%m-%d %H:%M UTC").to_string();
            vec![(&one.name).into(), one.expiry(RENEWAL_TIME, now), end.into(), (&one.sha256).into()]
        });
        Block::table(&["name", "validity", "until", "SHA-256"], rows, "None.")
    };
    let behind = |(anchors, pods): (&Vec<Certificate>, &Vec<Pod>)| {
        let rows = pods.iter().filter_map(|pod| {
            let trust =
                Trust::of(&pod.container.as_ref()?.anchors, anchors).filter(|trust| *trust != Trust::Current)?;
            let app = Cell::app(&pod.namespace, pod.app_id.as_ref()?);
            Some(vec![(&pod.namespace).into(), app, (&pod.name).into(), Trust::cell(Some(trust))])
        });
        Block::table(
            &["namespace", "app", "pod", "roots"],
            rows,
            "None. The page of an app has the certificates of its pods.",
        )
    };
    vec![
        Block::Heading("Roots".into()),
        anchors.as_ref().map_or_else(unknown, authorities),
        Block::Heading("Issuer".into()),
        chain.as_ref().map_or_else(unknown, authorities),
        Block::Heading("Sidecars that lack a root".into()),
        anchors.as_ref().and_then(|anchors| Ok((anchors, pods.as_ref()?))).map_or_else(unknown, behind),
    ]
}
