//! What this release knows about upstream's patches of daprd.

use std::sync::LazyLock;

use jiff::civil::Date;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use rules::sidecar::annotations::parse_release;
use serde::Deserialize;

use super::verdict::Verdict;

const LIST: &str = include_str!("../../../../charts/dapr/files/safe-sidecars.yaml");
const MONTH: SignedDuration = SignedDuration::from_hours(31 * 24);

/// The chart's list, whose comments describe the fields.
pub static KNOWN: LazyLock<Patches> =
    LazyLock::new(|| serde_yaml::from_str(LIST).expect("every test of `check` reads this list"));

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Patches {
    date: Date,
    advisories: String,
    newest: Vec<String>,
    security_fixes: Vec<String>,
}

impl Patches {
    /// Always ok, because `--strict` must not begin to fail as time passes.
    pub fn verdict(&self, now: Timestamp) -> Verdict {
        let Self { date, advisories, newest, .. } = self;
        let known = format!("on {date} the newest patches of daprd were {}", newest.join(", "));
        let is_old = Offset::UTC.to_datetime(now).duration_since((*date).into()) > MONTH;
        let note =
            "; note: that is over a month ago, so newer patches are likely; choose one with the value global.tag";
        Verdict::ok(format!("{known}{}; advisories: {advisories}", if is_old { note } else { "" }))
    }

    /// The oldest later version without published vulnerabilities, if this one has some.
    pub fn remedy(&self, version: &str) -> Option<Remedy<'_>> {
        let found = parse_release(version)?;
        let mut fixes = self.security_fixes.iter().filter_map(|patch| Some((patch, parse_release(patch)?)));
        let (patch, fixed) = fixes.find(|(_, fixed)| fixed[..2] >= found[..2])?;
        (found < fixed).then(|| Remedy { patch, unfixed: (fixed[..2] != found[..2]).then_some([found[0], found[1]]) })
    }
}

pub struct Remedy<'a> {
    pub patch: &'a str,
    /// The minor version that must be left, because none of its patches has the fixes.
    pub unfixed: Option<[u32; 2]>,
}
