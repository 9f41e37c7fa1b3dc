//! What `check` says about the patches of daprd.

use super::*;
use crate::core::check::patches::Patches;

/// Its newest patch of 1.18 closes no vulnerability.
fn of_march() -> Patches {
    typed(&json!({
        "date": "2027-03-01", "advisories": "https://advisories.example",
        "newest": ["1.17.5", "1.18.7", "1.19.2"], "securityFixes": ["1.17.5", "1.18.6", "1.19.2"],
    }))
}

#[test]
fn the_patches_have_a_date_and_after_a_month_newer_ones_are_likely() {
    for (day, is_old) in [("2026-01-01", false), ("2027-03-31", false), ("2027-04-02", true)] {
        let message = of_march().verdict(format!("{day}T12:00:00Z").parse().unwrap()).message;
        assert!(message.starts_with("on 2027-03-01 the newest patches of daprd were 1.17.5, 1.18.7, 1.19.2;"));
        assert!(message.contains("; advisories: https://advisories.example"), "{message}");
        assert_eq!(["newer patches are likely", "global.tag"].map(|part| message.contains(part)), [is_old; 2], "{day}");
    }
}

#[test]
fn an_old_list_passes_strictly_and_is_shown_also_before_an_installation() {
    let mut facts = healthy();
    facts.now = "2200-01-01T00:00:00Z".parse().unwrap();
    facts.pods = Err(Unseen::Late);
    let installed = Report::health(&facts);
    facts.services.as_mut().unwrap().iter_mut().for_each(|service| service.wanted = None);
    let (denied, nodes, storage_classes) = (Ok(Vec::new()), Ok(Vec::new()), Ok(Vec::new()));
    let prerequisites = Prerequisites { denied, nodes, storage_classes, setup: Ok(Setup::default()) };
    for mut report in [installed, Report::readiness(&facts, &prerequisites)] {
        report.checks.retain(|row| row.verdict.message.contains("newer patches are likely"));
        assert!(report.checks.len() == 1 && report.passes_strictly(), "{report:#?}");
    }
}

#[test]
fn a_sidecar_with_published_vulnerabilities_gets_a_note() {
    for (version, status, advice) in [
        ("1.15.9", Status::Warning, Some("no patch of 1.15 is known to be safe; use at least 1.17.5")),
        ("1.16.99", Status::Ok, Some("no patch of 1.16 is known to be safe; use at least 1.17.5")),
        ("1.17.5", Status::Ok, None),
        ("1.18.5-mariner", Status::Ok, Some("use at least 1.18.6")),
        ("1.18.6", Status::Ok, None),
        ("1.20.0", Status::Warning, None),
        ("edge", Status::Ok, None),
    ] {
        let mut facts = healthy();
        app(&mut facts).container.as_mut().unwrap().version = Some(version.into());
        let verdict = sidecars::versions(facts.pods.as_ref().unwrap(), &facts, &of_march());
        let has = if advice.is_some_and(|advice| advice.starts_with("no patch")) { "probably has" } else { "has" };
        let start = format!("; note: daprd {has} published vulnerabilities in 1 pod (shop/cart-0); ");
        let note = verdict.message.split_once(&start);
        assert_eq!((verdict.status, note.map(|(_, advice)| advice)), (status, advice), "{version}");
    }
}
